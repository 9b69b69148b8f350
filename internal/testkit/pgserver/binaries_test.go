package pgserver

import (
	"errors"
	"os/exec"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestSources: each place that servers are fetched from has the same versions.
func TestSources(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	user, err := proc.Unprivileged()
	must.OK(t, err)
	for name, from := range map[string]func() (Binaries, error){
		"conda-forge": func() (Binaries, error) { return fromConda(t.Context(), user, "18", t.Logf) },
		"Maven":       func() (Binaries, error) { return fromMaven(t.Context(), user, artifacts[18], t.Logf) },
	} {
		found, err := from()
		if errors.Is(err, exec.ErrNotFound) {
			t.Logf("nothing from %s: %v", name, err)
			continue
		}
		if err != nil || found.Major != 18 {
			t.Errorf("from %s: %+v, %v", name, found, err)
		}
	}
}
