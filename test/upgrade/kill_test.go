package upgrade

import (
	"strings"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/runner"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestStepOfTheUpgrade takes the manual's step after a clean stop and after a kill. Beside the running baseline, init
// changes nothing.
func TestStepOfTheUpgrade(t *testing.T) {
	tier.Long(t, tier.Upgrade)
	t.Parallel()
	baseline, current := baselineWalpost(t), today(t)
	for name, killed := range map[string]bool{"stopped": false, "killed": true} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, true)
			s.must(baseline, s.owner, "init", "--create-table", "--grant-relay", s.name+"_relay", "--grant-writer", s.name+"_app")
			r := s.start(baseline)
			s.write(1, 10)
			s.awaitCheckpoint(r)

			refused, _ := runner.Command(testkit.Context(t), current, s.env(s.owner), "init") // the result has the exit code
			if refused.Code != 1 || !strings.Contains(refused.Stderr, "walpost/"+s.name+"/") || !s.holds("recent is not null from walpost.checkpoint") {
				t.Errorf("init beside the baseline: %+v", refused)
			}
			if killed {
				s.killInFlight(r, 11, 20, s.write)
			} else {
				s.write(11, 20)
				r.End(syscall.SIGTERM)
			}
			s.awaitStopped()
			s.write(21, 30)
			s.must(current, s.owner, "init")
			s.awaitHealthy(s.start(current))
			wantOnceInOrder(t, "Kafka", s.inKafka(), 30)
			if !s.holds("count(*) = 0 from walpost.gap") {
				t.Error("the upgrade has opened a gap")
			}
		})
	}
}
