package upgrade

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// quarantined is the number of events that wait for their topic. The relay releases the first alone, and then the rest.
const quarantined = 30

// pauseRelease makes one statement of a release wait for the test's advisory lock. Its argument is a condition on
// walpost.checkpoint, whose column "releasing" has the entries of the release in progress.
const pauseRelease = `
create function public.pause() returns trigger language plpgsql as 'begin perform pg_advisory_xact_lock(1); return new; end';
create trigger pause before update on walpost.checkpoint for each row when (%s) execute function public.pause();
select pg_advisory_lock(1)`

// killPoint is a moment inside the second release.
type killPoint struct {
	name    string
	pauseAt string // the condition for pauseRelease
	commits bool   // the paused statement commits after the kill
	inKafka int
}

var killPoints = []killPoint{
	{name: "marked_and_not_sent", pauseAt: "cardinality(new.releasing) > 1", commits: true, inKafka: 1},
	{name: "sent_and_not_recorded", pauseAt: "cardinality(old.releasing) > 1 and cardinality(new.releasing) = 0", inKafka: quarantined},
}

// TestFromBinariesDuringRelease kills a relay inside a release from quarantine, and continues with another version.
func TestFromBinariesDuringRelease(t *testing.T) {
	tier.Long(t, tier.Upgrade)
	t.Parallel()
	for direction, binary := range versionChanges(t) {
		for _, point := range killPoints {
			t.Run(direction+"/"+point.name, func(t *testing.T) {
				t.Parallel()
				s := newSite(t, false)
				s.killDuringRelease(binary.first, point)

				s.write(quarantined+1, quarantined+10) // these must not overtake the entries
				s.awaitStopped()
				r := s.start(binary.second, s.invoiceFlags()...)
				s.awaitCheckpoint(r)
				r.Await("the quarantine is empty", func() bool { return s.hasOpenEntries(0) })
				s.write(quarantined+11, quarantined+20)
				s.awaitCheckpoint(r)
				r.Await("the quarantine is empty again", func() bool { return s.hasOpenEntries(0) })
				wantOnceInOrder(t, "Kafka", s.inKafka(), quarantined+20)
			})
		}
	}
}

func (s *site) hasOpenEntries(n int) bool {
	return s.holds(fmt.Sprintf("count(*) = %d from walpost.quarantine where state in ('refused', 'behind', 'topic')", n))
}

// killDuringRelease quarantines the events of a missing topic, creates the topic, and kills the relay at a point.
func (s *site) killDuringRelease(binary string, point killPoint) {
	const sessions = "from pg_stat_activity where datname = current_database() and application_name like 'walpost/%'"
	testkit.DeleteTopic(s.t, s.brokers, s.name)
	testkit.CreateTopic(s.t, s.brokers, s.invoiceTopic(), 1) // a topic is quarantined only while another one works
	s.must(binary, s.owner, "init", "--create-table")
	r := s.start(binary, append(s.invoiceFlags(), "--quarantine-topic-missing-after", "1s")...)
	s.writeWithInvoice(1, quarantined)
	r.Await("the events are in quarantine", func() bool { return s.hasOpenEntries(quarantined) })

	s.exec(fmt.Sprintf(pauseRelease, point.pauseAt))
	testkit.CreateTopic(s.t, s.brokers, s.name, 2)
	r.Await("the release is paused", func() bool { return s.holds("count(*) > 0 " + sessions + " and wait_event = 'advisory'") })
	r.End(syscall.SIGKILL)
	if !point.commits {
		s.exec("select pg_terminate_backend(pid, 60000) " + sessions)
	}
	s.exec("select pg_advisory_unlock(1)")
	testkit.Await(s.t, "the relay's sessions to end", func() bool { return s.holds("count(*) = 0 " + sessions) })
	s.exec("drop function public.pause cascade")

	marked := s.holds(fmt.Sprintf("cardinality(releasing) = %d from walpost.checkpoint", quarantined-1))
	open := s.hasOpenEntries(quarantined - 1)
	if sent := len(s.inKafka()); !marked || !open || sent != point.inKafka {
		s.t.Fatalf("the kill missed the release: marked=%t, open=%t, %d events in Kafka, want %d", marked, open, sent, point.inKafka)
	}
}
