package upgrade

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestEachContinuesAfterAKill: the baseline and this version take turns. Each is killed with events that Kafka has and the
// checkpoint does not, and the other finds them.
func TestEachContinuesAfterAKill(t *testing.T) {
	tier.Long(t, tier.Upgrade)
	t.Parallel()
	baseline, current := baselineWalpost(t), today(t)
	s := newSite(t, false)
	s.must(baseline, s.owner, "init", "--create-table")
	const each = 10
	events := 0
	for _, binary := range []string{baseline, current, baseline} {
		r := s.start(binary)
		s.write(events+1, events+each)
		s.killInFlight(r, events+each+1, events+2*each, s.write)
		events += 2 * each
	}
	r := s.start(current)
	s.write(events+1, events+each)
	s.awaitCheckpoint(r)
	wantOnceInOrder(t, "Kafka", s.inKafka(), events+each)
}
