package contract

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestBaselinePackagesOnTodaysTables runs examples of the baseline commit, with its packages, on this version of the tables.
func TestBaselinePackagesOnTodaysTables(t *testing.T) {
	tier.Long(t, tier.Upgrade)
	t.Parallel()
	baseline := t.TempDir()
	must.OK(t, testkit.ExtractCommit(testkit.Context(t), baseline, testkit.BaselineCommit))
	for _, name := range []string{"Python Django", "Spring JPA"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := named(t, name)
			e.checkout = baseline
			a := newArena(t, e.prepare(t))
			consumer := a.consumeWith("SWEEP_SECONDS=1")
			a.checkTypesAndVersions(consumer)
			a.checkParking(consumer)
			a.checkRetries(consumer)
			a.checkSweep(consumer)
			a.checkForeignRecord(consumer)
		})
	}
}
