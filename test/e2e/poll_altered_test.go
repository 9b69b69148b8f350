package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI9PolledTableAltered: rows were written while the table did not give them their transaction's id, or had
// another name. That is a gap, also when the table is as before at the relay's next look.
func TestI9PolledTableAltered(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for name, c := range map[string]struct {
		before, after, detail string
	}{
		"tx is dropped": {before: `alter table outbox_events drop column tx`, detail: "column tx"},
		"swapped and back": {
			before: `alter table outbox_events rename to o1; create table outbox_events (like o1 including all)`,
			after:  `alter table outbox_events rename to o2; alter table o1 rename to outbox_events`, detail: "had another name",
		},
	} {
		for _, stopped := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				o := outboxOf(t, "poll")
				r := o.publishTen()
				o.awaitPolled()
				if stopped {
					r.stop()
				}
				o.exec("begin; " + c.before) // a relay that runs sees nothing in between
				o.insertMany("order", 11, 5, 3)
				o.exec(c.after + "; commit")
				o.must("init")
				if stopped {
					r = o.start()
				}
				o.wantGapOf(r, c.detail)
				r.stop()
			})
		}
	}
}

// TestI9PolledRowsWithoutTx: no look finds a row whose tx is null. The relay holds while there can be one, and its
// hint publishes them.
func TestI9PolledRowsWithoutTx(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := outboxOf(t, "poll")
	r := o.publishTen()
	o.exec(`begin; alter table outbox_events alter tx drop not null, alter tx drop default`)
	o.insertMany("order", 11, 5, 3)
	o.exec(`alter table outbox_events alter tx set default pg_current_xact_id(); commit`)
	s := r.await("a hint", func(s admin.Status) bool { return s.Hint != nil && strings.Contains(*s.Hint, "to publish them: ") })
	_, hint, _ := strings.Cut(*s.Hint, "to publish them: ")
	hint, _, _ = strings.Cut(hint, ";")
	o.exec(hint)
	o.awaitCount("order", 15)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 15)
}

// TestPolledSequenceWithACache: the probe and status agree, and name the statement that mends it.
func TestPolledSequenceWithACache(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := outboxOf(t, "poll")
	r := o.publishTen()
	const mend = "alter sequence public.outbox_events_seq_seq cache 1"
	o.exec(mend + "0")
	r.await("a hint", func(s admin.Status) bool { return !s.Ready && strings.HasPrefix(value(s.Hint), mend+";") })
	if stdout, stderr, code := o.run("status", "-o", "json"); code != 3 || !strings.Contains(stdout, mend+";") {
		t.Errorf("status: exit %d\n%s%s", code, stdout, stderr)
	}
	o.exec(mend)
	o.insertMany("order", 11, 5, 3)
	o.awaitCount("order", 15)
	r.stop()
}

// TestI9PolledQuarantineLost: walpost's schema is dropped while an event is in quarantine. That is a gap, and its hint publishes the event.
func TestI9PolledQuarantineLost(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := outboxOf(t, "poll")
	r := o.publishTen()
	o.insertLarge("order", "a", 11, 3_000_000)
	testkit.Await(t, "the event in quarantine", func() bool { return query[bool](o, "select exists (select from walpost.quarantine)") })
	r.stop()
	o.exec(`drop schema walpost cascade`)
	alterTopic(t, o.brokers, o.topic("order"), "max.message.bytes", "20000000")
	if _, stderr, code := o.run("init"); code != 0 || !strings.Contains(stderr, "with the events in quarantine") || !strings.Contains(stderr, "after newer events") {
		t.Errorf("init: exit %d\n%s", code, stderr)
	}
	r = o.start()
	r.awaitReason("gap")
	o.must("replay", "--from", "1h")
	if ids := o.missing("order"); len(ids) > 0 {
		t.Errorf("%d events are missing", len(ids))
	}
	o.must("recover", "--give-up", "published again")
	r.awaitReady()
	r.stop()
}

// TestI9PolledSwappedTwice: no command reads the table in the middle. The gap names it, and no other.
func TestI9PolledSwappedTwice(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := outboxOf(t, "poll")
	o.exec(`create table older (like outbox_events including all)`)
	r := o.publishTen()
	o.awaitPolled()
	r.stop()
	for i, to := range []string{"o1", "o2"} {
		o.exec(`begin; alter table outbox_events rename to ` + to + `; create table outbox_events (like ` + to + ` including all); commit`)
		o.insertMany("order", 11+5*i, 5, 3)
	}
	r = o.start()
	o.wantGapOf(r, "another table has replaced")
	if _, stderr, code := o.runJSON("status"); code != 3 || !strings.Contains(stderr, "; public.o2 may have had the name") || !strings.Contains(stderr, "does not read public.o2: ") {
		t.Errorf("status: exit %d\n%s", code, stderr)
	}
	r.stop()
}
