package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestI9SlotAdvanced: an operator moves the slot while no relay is there. The relay had
// stopped in good order, so it is noticed however short the way was.
func TestI9SlotAdvanced(t *testing.T) {
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		o.createTopic("order")
		r := o.start()
		o.insertMany("order", 1, 10, 3)
		r.awaitPublished(10)
		for range 3 { // a clean restart is no gap, with and without WAL of others in between
			r.stop()
			o.exec(`select pg_logical_emit_message(true, 'noise', repeat('x', 100000))`)
			r = o.start()
			r.awaitReady()
		}
		if s, _ := r.status(); len(s.Gaps) > 0 {
			t.Fatalf("gaps: %+v", s.Gaps)
		}
		r.stop()
		o.insertMany("order", 11, 5, 3)
		o.exec(`select pg_replication_slot_advance($1, pg_current_wal_lsn())`, o.slot)
		r = o.start()
		o.wantGap(r, "slot_moved")
		o.insertMany("order", 16, 5, 3)
		o.recovers(r, 20)
		r.stop()
	})
}

// TestI9SlotAdvancedAfterAKill: a relay that was killed may have moved the slot further than its
// checkpoint says. So may an operator. Then the next relay finds out which events are missing.
func TestI9SlotAdvancedAfterAKill(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		r := o.publishTen()
		o.killAhead(r)
		o.insertMany("order", 11, 5, 3)
		r = o.start()
		testkit.Await(t, "a comparison that finds nothing", func() bool { return strings.Contains(r.logText(), "the slot was not advanced") })
		r.awaitReady()
		if s, _ := r.status(); len(s.Gaps) > 0 {
			t.Fatalf("gaps: %+v", s.Gaps)
		}
		o.awaitAhead()
		r.kill()
		o.noneTwice("order", 15)

		o.insertMany("order", 16, 5, 3)
		o.advance()
		r = o.start()
		o.insertMany("order", 21, 5, 3)
		o.wantGap(r, "slot_moved")
		o.recovers(r, 25)
		r.stop()
		times := map[int]int{}
		for _, rec := range o.read("order") {
			times[number(t, rec)]++
		}
		for n := 1; n <= 20; n++ { // later ones follow once more
			if times[n] != 1 {
				t.Errorf("event %d is there %d times", n, times[n])
			}
		}
	})
}

// TestI9CleanupBeforeTheComparison: the relay after the kill is stopped before it has compared the table with Kafka. Its checkpoint has
// passed the rows that the slot has skipped. Cleanup keeps them all the same.
func TestI9CleanupBeforeTheComparison(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	o.createTopic("tick")
	o.insertOld("order", 1, 10, 3)
	r := o.start("--poll-interval", "1s")
	o.awaitDeletable(10)
	o.awaitAhead()
	r.kill()
	o.insertOld("order", 11, 5, 3)
	o.advance()
	const lock = `(hashtextextended('walpost cleanup', 0))` // the comparison waits for it
	o.exec(`select pg_advisory_lock` + lock)
	r = o.start("--poll-interval", "1s")
	n := 15
	testkit.Await(t, "a checkpoint beyond the skipped rows", func() bool {
		n++
		o.insertMany("order", n, 1, 3)
		return query[bool](o, `select coalesce(advanced is not null and age(published_before::xid) < (select age(xmin) from outbox_events where (payload ->> 'n')::int = 16), false) from walpost.checkpoint`)
	})
	r.stop()
	o.exec(`select pg_advisory_unlock` + lock)
	for range 2 { // the first one writes to the checkpoint
		o.must("cleanup", "--retention-published", "24h")
	}
	if left := query[int](o, `select count(*) from outbox_events where (payload ->> 'n')::int between 11 and 15`); left != 5 {
		t.Fatalf("cleanup has left %d of the 5 skipped rows", left)
	}
	r = o.start()
	o.wantGap(r, "slot_moved")
	o.must("recover", "--wait", "1m")
	r.stop()
	there := map[int]bool{}
	for _, rec := range o.read("order") {
		there[number(t, rec)] = true
	}
	if len(there) != n {
		t.Errorf("Kafka has %d of %d events", len(there), n)
	}
}

// TestSlotAdvancedPastDeletedRows: where the application deletes rows, the table cannot tell whether the slot was
// advanced past their events. The relay does not claim that it was not.
func TestSlotAdvancedPastDeletedRows(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, 0)
	r := o.publishTen()
	o.awaitAhead()
	r.kill()
	o.atOnce(11)
	o.advance()
	testkit.Await(t, "the server to count the row", func() bool {
		return query[bool](o, `select pg_stat_get_tuples_deleted($1::text::regclass) > 0`, o.table)
	})
	r = o.start()
	testkit.Await(t, "the end of the comparison", func() bool { return strings.Contains(r.logText(), "advanced before this start") })
	if !strings.Contains(r.logText(), "cannot determine whether the slot") {
		t.Error("the relay claims to know")
	}
	r.stop()
}

// TestI9SlotAdvancedCompacted: the same, where the topic keeps the last event of a key: one that was never there
// is not taken for one that was replaced.
func TestI9SlotAdvancedCompacted(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, 0)
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("order"), Partitions: 1, Config: map[string]string{"cleanup.policy": "compact"}})
	r := o.start()
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	o.awaitAhead()
	r.kill()
	o.insert(newEvent("order", "lost", 1))
	o.advance()
	r = o.start()
	o.insertMany("order", 11, 5, 3)
	o.wantGap(r, "slot_moved")
	r.stop()
}

// TestI9SlotReadBeforeTheFirstRelay: another program has read events from the slot after init, and they are nowhere. The first
// relay finds out.
func TestI9SlotReadBeforeTheFirstRelay(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		o.createTopic("order")
		o.insertMany("order", 1, 5, 3)
		o.exec(`select from pg_logical_slot_get_binary_changes($1, null, null, 'proto_version', '1', 'publication_names', $2)`, o.slot, o.slot)
		testkit.Await(t, "the slot's statistics", func() bool {
			return query[bool](o, `select total_txns > 0 from pg_stat_replication_slots where slot_name = $1`, o.slot)
		})
		o.insertMany("order", 6, 5, 3)
		r := o.start()
		o.wantGap(r, "slot_moved")
		o.recovers(r, 10)
		r.stop()
	})
}
