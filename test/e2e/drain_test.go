package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestDrain: walpost drain ends when Kafka has everything, whether a relay runs or not.
func TestDrain(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		o.createTopic("order")
		drained := func(n int) {
			t.Helper()
			if out := o.must("drain"); !strings.Contains(out, "is published") {
				t.Errorf("drain: %s", out)
			}
			if got := len(o.read("order")); got != n {
				t.Errorf("%d records after drain, want %d", got, n)
			}
		}
		r := o.start()
		o.insertMany("order", 1, 3000, 3)
		drained(3000)
		r.stop()
		o.insertMany("order", 3001, 3000, 3)
		if _, stderr, code := o.run("slot", "drop", "--reason", "moved"); code != 4 || !strings.Contains(stderr, "walpost drain") {
			t.Errorf("drop before drain: exit %d\n%s", code, stderr)
		}
		drained(6000)
		drained(6000)
		r = o.start()
		o.insertMany("order", 6001, 10, 3)
		r.awaitPublished(10)
		r.awaitReady()
		o.must("status")
		r.stop()
		drained(6010)
		o.must("slot", "drop", "--reason", "moved")
		checkNumbers(t, o.read("order"), 6010)
	})
}

// TestDrainBeforeUpgrade: pg_upgrade refuses a slot after which a transaction of its
// database was committed, and drain leaves none: not its own, and not the relay's.
func TestDrainBeforeUpgrade(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	for _, major := range []int{17, 18} {
		o, server := privateOutbox(t, pgserver.Options{Major: major, Settings: map[string]string{"autovacuum": "off"}})
		o.createTopic("order")
		o.insertMany("order", 1, 10, 3)
		o.must("drain")
		must.OK(t, server.Stop(t.Context(), pgserver.Fast))
		startAgain(t, server)
		o.reconnect()
		if n := o.committedBehindSlot(); n > 0 {
			t.Errorf("%d transactions behind the slot", n)
		}
		r := o.start()
		o.insertMany("order", 11, 10, 3)
		r.awaitPublished(10)
		r.awaitReady()
		r.stop()
	}
}

// TestDrainBeforeMigration: transactions are read-only by default, as before a planned move.
// What drain publishes is noted all the same, and the next relay shows no gap.
func TestDrainBeforeMigration(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := afterTen(t, 0)
	o.insertMany("order", 11, 10, 3)
	o.exec(`do $$ begin execute format('alter database %I set default_transaction_read_only = on', current_database()); end $$`)
	o.must("drain")
	r := o.start()
	r.awaitReady()
	o.must("status")
	o.must("hold", "add", "--aggregate", "order/1", "--reason", "the move")
	r.stop()
	o.noRepeats("order", 20)
}

// TestDrainNamesTopic: the last event waits for a topic that is missing, and nothing follows it.
func TestDrainNamesTopic(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	r := o.start("--quarantine-topic-missing-after", "1h")
	o.insertMany("order", 1, 1, 1)
	o.awaitConfirmed()
	o.insertMany("absent", 1, 1, 1)
	r.awaitReason("topic_missing")
	_, stderr, code := o.run("drain", "--wait", "1s", "--admin-listen", r.Admin())
	if code != 1 || !strings.Contains(stderr, o.topic("absent")) || !strings.Contains(stderr, "create it") {
		t.Errorf("exit %d:\n%s", code, stderr)
	}
	o.createTopic("absent")
	o.must("drain")
	r.stop()
}
