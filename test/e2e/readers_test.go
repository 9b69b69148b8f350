package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// bothSources returns one outbox as its slot's and as its cursor's relay sees it. Only the slot exists.
func bothSources(t *testing.T) (streamed, polled *outbox) {
	streamed = newOutbox(t, 0)
	streamed.createTopic("order")
	polled = new(*streamed)
	polled.polled = true
	streamed.source = "slot"
	return streamed, polled
}

// TestSwitchSources follows docs/reference/switching.md twice in each direction under load. The second time, the old relay is killed before the drain.
func TestSwitchSources(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	old, next := bothSources(t)
	load := old.startLoad("order", 1, 2, 17)
	flows := func() { old.awaitCount("order", load.count()+20) }
	r := old.start()
	flows()
	for _, killed := range []bool{false, false, true, true} {
		if killed {
			r.kill()
		}
		next.wantExit(0, "walpost drain", "init")
		if killed {
			next.wantExit(4, "walpost drain", "run", "--admin-listen", "off")
		}
		old.must("drain")
		if !killed {
			flows() // these events reach both readers
			r.stop()
		}
		old.wantExit(4, "give up", "slot", "drop", "--reason", "too early")
		if killed && next.polled { // status takes the refused relay for active while it has the lease
			testkit.Await(t, "the lease to run out", func() bool {
				return query[bool](next, "select lease_until < now() from walpost.poll_cursor")
			})
		}
		next.wantExit(3, `"older_rows_undecided": false`, "status", "--output", "json")
		r = next.start()
		flows()
		if strings.Contains(r.logText(), "--snapshot") {
			t.Errorf("the new relay advises a snapshot:\n%s", r.logText())
		}
		next.wantExit(3, `"abandoned_reader"`, "status", "--output", "json")
		old.wantExit(4, "duplicate", "drain")
		old.must("slot", "drop", "--reason", "switched")
		next.must("status")
		old, next = next, old
	}
	written := load.stop()
	old.must("drain")
	r.stop()
	old.inOrder("order", written)
	if n := query[int](old, "select count(*) from walpost.gap"); n != 0 {
		t.Errorf("%d gaps", n)
	}
}

// TestMistypedSlot: a deployment with a wrong slot name is rolled back after it has published, also to a new topic.
func TestMistypedSlot(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o, _ := bothSources(t)
	o.createTopic("invoice")
	load := o.startLoad("order", 1, 2, 17)
	r := o.start()
	r.awaitPublished(20)
	r.stop()
	typo := *o
	typo.slot = testkit.Unique("typo")
	typo.wantExit(3, `"wrong_slot"`, "status", "--output", "json")
	typo.wantExit(3, "--slot "+o.slot, "status")
	typo.wantExit(0, "--slot "+o.slot, "init")
	r = typo.start()
	o.insertMany("invoice", 1, 10, 3)
	o.awaitCount("invoice", 10)
	o.awaitCount("order", load.count()+20)
	r.kill()

	r = o.start()
	o.awaitCount("order", load.count()+20)
	o.wantExit(3, "walpost slot drop --slot "+typo.slot, "status")
	typo.must("slot", "drop", "--reason", "mistyped")
	o.must("status")
	written := load.stop()
	o.must("drain")
	r.stop()
	o.inOrder("order", written)
	o.inOrder("invoice", 10)

	typo.slot = testkit.Unique("unused") // no relay backfills its gap
	typo.wantExit(0, "may be missing", "init")
	typo.wantExit(4, "give up", "slot", "drop", "--reason", "mistyped")
	r = o.start()
	r.awaitReady()
	typo.must("slot", "drop", "--reason", "mistyped")
	r.stop()
	if n := query[int](o, "select count(*) from walpost.gap where closed_at is null"); n != 0 {
		t.Errorf("%d open gaps", n)
	}
}

// TestI9DropNeedsAPeer: a cursor does not vouch for a slot's events if it publishes to other topics, or never saw their rows.
func TestI9DropNeedsAPeer(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o, polled := bothSources(t)
	o.insertMany("order", 1, 1, 1)
	o.must("drain")
	other := *polled
	other.slot = testkit.Unique("other")
	other.prefix = other.slot
	other.createTopic("order")
	other.must("init", "--snapshot", "none")
	polled.must("init")
	r := other.start()
	o.insertMany("order", 2, 5, 1)
	other.awaitCount("order", 5)
	other.must("status")
	o.wantExit(4, "5 events", "slot", "drop", "--reason", "test")
	r.stop()

	polled.must("drain")
	o.wantExit(0, "skip 5 events", "slot", "drop", "--plan")
	o.insertMany("order", 7, 5, 1)
	o.statements("alter table outbox_events disable trigger user; delete from outbox_events where seq >= 7")
	o.wantExit(4, "give up", "slot", "drop", "--reason", "test")
	o.must("drain")
	o.inOrder("order", 11)
}
