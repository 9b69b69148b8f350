package upgrade

import (
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestStepOfTheUpgrade runs init beside the baseline's relay, replaces that relay after a clean stop or a kill, and
// rolls back. Both builds have the same version of the relay's tables.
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

			s.must(current, s.owner, "init")
			if killed {
				s.killInFlight(r, 11, 20, s.write)
			} else {
				s.write(11, 20)
				r.End(syscall.SIGTERM)
			}
			s.awaitStopped()
			s.write(21, 30)
			r = s.start(current)
			s.awaitHealthy(r)

			s.killInFlight(r, 31, 40, s.write)
			s.write(41, 50)
			s.awaitHealthy(s.start(baseline))
			wantOnceInOrder(t, "Kafka", s.inKafka(), 50)
			if !s.holds("count(*) = 0 from walpost.gap") {
				t.Error("the upgrade has opened a gap")
			}
		})
	}
}
