package main

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/test/chaos/changes"
)

// TestChanges runs a few rounds that together make every kind of change.
func TestChanges(t *testing.T) {
	tier.Long(t, tier.Chaos)
	t.Parallel()
	testkit.DependOn(t, "../..")
	o, err := parseChanges([]string{"-seed", "1", "-only", "1,3,4,22,37,46,50,70", "-parallel", "4", "-slack", "30s", "-pg", "18"})
	must.OK(t, err)
	o.Out = t.Output()
	must.OK(t, changes.Run(t.Context(), o))
}
