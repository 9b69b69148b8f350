package initcmd

import (
	"slices"
	"testing"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/command/commandtest"
	"github.com/walpost/walpost/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// A clone never publishes what waits in it, so "init --copy" needs a reason for that, and logs it.
func TestCloneWithAnOpenGapNeedsAReason(t *testing.T) {
	t.Parallel()
	r := commandtest.NewWithStore(t)
	leave := func(reason string) error {
		ended, err := leaveToOriginal(t.Context(), r.App, r.Config, reason)
		if err == nil {
			ended(nil)
		}
		return err
	}
	r.Expect(t, leave(""), cli.OK, "")
	testkit.Exec(t, r.DSN, "insert into walpost.gap (slot, from_lsn, to_lsn, reason, description) values ('walpost', '0/1', '0/2', 'slot_moved', '')")
	r.Expect(t, leave(""), cli.Decision, "0 events in quarantine and 1 open gap")
	r.Expect(t, leave("staging"), cli.OK, "")
	if got := r.Outcomes(t); !slices.Equal(got, []string{"this database is marked as a clone"}) {
		t.Errorf("outcomes %q", got)
	}
}
