package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/tier"
)

// gives up: what an operator gave up is known, with the reason.
func (o *outbox) wantGivenUp(reason, because string) {
	o.t.Helper()
	if n := query[int](o, `select count(*) from walpost.gap where slot = $1 and reason = $2 and closed_as = 'given_up' and closed_note = $3 and closed_at is not null`,
		o.slot, reason, because); n != 1 {
		o.t.Errorf("%d gaps that were given up for %q, want 1", n, because)
	}
}

// TestSlotAdvance: walpost slot advance gives no event up by mistake. What an operator
// gives up is no gap afterwards, and everything later arrives.
func TestSlotAdvance(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		o.createTopic("order")
		if out := o.must("slot", "advance"); !strings.Contains(out, "is at 0/") { // before anything was published
			t.Errorf("advance of a new slot: %s", out)
		}
		r := o.start()
		o.insertMany("order", 1, 10, 3)
		r.awaitPublished(10)
		if _, stderr, code := o.run("slot", "advance"); code != 1 || !strings.Contains(stderr, "stop every relay") {
			t.Errorf("advance under a relay: exit %d\n%s", code, stderr)
		}
		r.stop()
		o.exec(`create table noise as select generate_series(1, 1000)`)
		o.must("slot", "advance") // nothing of this is an event
		r = o.start()
		o.insertMany("order", 11, 10, 3)
		r.awaitPublished(10)
		r.awaitReady()
		r.kill() // the slot may lag what is published

		o.insertMany("order", 21, 5, 3)
		_, stderr, code := o.run("slot", "advance")
		if code != 4 || !strings.Contains(stderr, "of public.outbox_events") || !strings.Contains(stderr, "--skip-undelivered") {
			t.Errorf("advance past events: exit %d\n%s", code, stderr)
		}
		if out := o.must("slot", "advance", "--plan", "--skip-undelivered"); !strings.Contains(out, "2. give up") {
			t.Errorf("plan:\n%s", out)
		}
		if _, stderr, code := o.run("slot", "advance", "--skip-undelivered"); code != 2 || !strings.Contains(stderr, "--reason") {
			t.Errorf("advance without a reason: exit %d\n%s", code, stderr)
		}
		o.must("slot", "advance", "--skip-undelivered", "--reason", "load test")
		o.wantGivenUp("slot_moved", "load test")
		o.insertMany("order", 26, 5, 3)
		r = o.start()
		r.awaitPublished(5)
		r.awaitReady()
		o.must("status")
		r.stop()
		if n := len(o.read("order")); n != 25 {
			t.Errorf("%d records, want all of 30 but the 5 that were given up", n)
		}
	})
}

// TestSlotDropWithPatroni: Patroni makes the slots of its configuration again. So the command says what to do there.
func TestSlotDropWithPatroni(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	const warning = "patronictl edit-config"
	if _, stderr, code := o.run("slot", "drop", "--plan"); code != 0 || strings.Contains(stderr, warning) {
		t.Errorf("without Patroni: exit %d\n%s", code, stderr)
	}
	o.exec(`set application_name = 'Patroni heartbeat'`)
	if _, stderr, code := o.run("slot", "drop", "--reason", "retired"); code != 0 || !strings.Contains(stderr, warning) {
		t.Errorf("with Patroni: exit %d\n%s", code, stderr)
	}
}

// TestSlotDrop: the same for a slot that is dropped. What is written until there is a new
// one is a gap.
func TestSlotDrop(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		o.createTopic("order")
		r := o.start()
		o.insertMany("order", 1, 10, 3)
		r.awaitPublished(10)
		if _, stderr, code := o.run("slot", "drop", "--reason", "retired"); code != 1 || !strings.Contains(stderr, "stop every relay") {
			t.Errorf("drop under a relay: exit %d\n%s", code, stderr)
		}
		r.stop()
		o.insertMany("order", 11, 5, 3)
		if _, stderr, code := o.run("slot", "drop", "--reason", "retired"); code != 4 || !strings.Contains(stderr, "5 events committed between") {
			t.Errorf("drop with events: exit %d\n%s", code, stderr)
		}
		if out := o.must("slot", "drop", "--plan"); !strings.Contains(out, "of WAL") || !strings.Contains(out, "5 events") {
			t.Errorf("plan:\n%s", out)
		}
		o.awaitOlderTransactions()
		o.must("slot", "drop", "--skip-undelivered", "--reason", "retired")
		o.wantGivenUp("slot_missing", "retired")
		o.insertMany("order", 16, 5, 3)
		if out := o.must("slot", "drop", "--reason", "retired"); !strings.Contains(out, "does not exist, and nothing is left to do") {
			t.Errorf("drop again:\n%s", out)
		}
		o.run("init") // it warns of the gap
		r = o.start()
		r.awaitPublished(5)
		o.awaitClosed(o.usualDoubt())
		r.awaitReady()
		r.stop()
		if n := len(o.read("order")); n != 15 {
			t.Errorf("%d records, want all of 20 but the 5 that were given up", n)
		}
	})
}
