package e2e

import (
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

func (o *outbox) line(e event) string {
	return e.id + " " + e.aggregateType + "/" + e.aggregateID + " " + o.topic(e.aggregateType)
}

// TestPeek: the next events are shown with what each waits for, beside a relay that runs
// and without one, and nothing is consumed.
func TestPeek(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		name := o.topic("doc")
		testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: name, Partitions: 1})
		first, second, third := newEvent("doc", "a", 1), newEvent("doc", "b", 2), newEvent("doc", "a", 3)
		o.insert(first, second)
		o.insert(third)
		before := o.confirmed()
		for range 2 { // the second time there is as much
			p, list := o.peek()
			if diff := cmp.Diff([]string{o.line(first), o.line(second), o.line(third)}, list); diff != "" || !p.Slot.Complete {
				t.Fatalf("without a relay, complete %t (-want +got):\n%s", p.Slot.Complete, diff)
			}
			if !strings.Contains(p.Events[0].WaitsFor, "none is streaming") {
				t.Errorf("waits for %q", p.Events[0].WaitsFor)
			}
		}
		if _, list := o.peek("--limit", "2"); len(list) != 2 {
			t.Errorf("--limit 2 shows %d", len(list))
		}
		if now := o.confirmed(); now != before {
			t.Errorf("the slot is at %s, and was at %s", now, before)
		}

		r := o.start()
		o.awaitConfirmed()
		if out := o.must("peek"); !strings.Contains(out, "no events are waiting") {
			t.Errorf("everything is published:\n%s", out)
		}
		o.insertLarge("doc", "a", 4, 3_000_000)
		o.insertLarge("doc", "a", 5, 10)
		o.awaitQuarantined("refused", 1)
		o.awaitQuarantined("behind", 1)
		o.awaitConfirmed()
		p, _ := o.peek()
		if len(p.Events) != 2 || p.Events[0].Quarantine == nil || !strings.Contains(p.Events[0].WaitsFor, "max.message.bytes") ||
			!strings.Contains(p.Events[1].WaitsFor, "in quarantine") || p.Events[1].Aggregate != "doc/a" {
			t.Errorf("in quarantine: %+v", p.Events)
		}
		// The slot of a relay that is frozen keeps what it has not confirmed.
		r.signal(syscall.SIGSTOP)
		frozen := newEvent("doc", "b", 6)
		o.insert(frozen)
		p, list := o.peek()
		if len(list) != 3 || list[2] != o.line(frozen) || !strings.Contains(p.Events[2].WaitsFor, "the relay, PID") {
			t.Errorf("beside a relay: %+v", p.Events)
		}
		r.signal(syscall.SIGCONT)
		o.awaitConfirmed()
		r.stop()
	})
}
