package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI9TableGoneUnpublished: the table is out of the publication for a while, is written to, and is
// then dropped and created again. The rows of the old one cannot be published any more.
func TestI9TableGoneUnpublished(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, 0)
	r := o.publishTen("--poll-interval", "1s")
	o.exec(`alter publication ` + o.slot + ` drop table ` + o.table)
	r.awaitReason("publication")
	o.insertMany("order", 11, 10, 3)
	o.statements(`create table next (like ` + o.table + ` including all); drop table ` + o.table + `; alter table next rename to outbox_events`)
	o.exec(`alter publication ` + o.slot + ` add table ` + o.table)
	o.insertMany("order", 21, 10, 3)
	testkit.Await(t, "a gap that says what is gone", func() bool {
		return query[bool](o, `select coalesce(bool_or(backfill_error ->> 'text' like '%any event written to another table%'), false) from walpost.gap where slot = $1`, o.slot)
	})
	o.wantGap(r, "publication_changed")
	r.stop()
}

// TestI9RowsThatAreGone: what the table cannot give stays a gap, until an operator has
// looked.
func TestI9RowsThatAreGone(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		// One row that was forgotten does not stand for the others, and neither do those that
		// were published last for one that is gone.
		for _, but := range []string{"", " where payload->>'n' <> '1'", " where payload->>'n' = '15'"} {
			o := newOutbox(t, major)
			o.createTopic("order")
			r := o.start()
			for n := range 10 {
				o.insertMany("order", n+1, 1, 1)
			}
			r.awaitPublished(10)
			o.awaitConfirmed()
			testkit.Await(t, "the relay to have counted deleted rows", func() bool {
				return query[bool](o, `select deleted is not null from walpost.checkpoint where slot = $1`, o.slot)
			})
			r.stop()
			o.insertMany("order", 11, 10, 3)
			testkit.Exec(t, o.dsn, `delete from `+o.table+but) // on PostgreSQL 14, an idle session may not report it
			o.dropSlot()
			o.recoverAlone()
			r = o.start()
			o.wantGap(r, "slot_missing")
			if _, stderr, code := o.run("recover", "--wait", "1m"); code != 3 || !strings.Contains(stderr, "--give-up") {
				t.Errorf("recover: exit %d\n%s", code, stderr)
			}
			if _, stderr, code := o.runJSON("status"); code != 3 || !strings.Contains(stderr, "--give-up") {
				t.Errorf("status: exit %d\n%s", code, stderr)
			}
			o.must("recover", "--give-up", "the billing team has looked")
			r.awaitReady()
			r.stop()
		}
	})
}

// TestI9RenamedThenLost: rows wait in a table that was renamed since, and the slot is
// lost.
func TestI9RenamedThenLost(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := afterTen(t, major)
		o.insertMany("order", 11, 10, 3)
		o.statements(`begin; alter table outbox_events rename to outbox_old; create table outbox_events (like outbox_old including all); ` +
			`alter publication PUB add table outbox_events; commit`)
		o.insertMany("order", 21, 10, 3)
		o.dropSlot()
		o.recoverAlone()
		r := o.start()
		o.awaitClosed(o.usualDoubt())
		r.awaitReady()
		r.stop()
		checkNumbers(t, o.read("order"), 30)
	})
}

// TestI9RotatedTwiceThenLost: no relay has seen the table in the middle, which is dropped. That
// the newest one has no rows proves nothing.
func TestI9RotatedTwiceThenLost(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := afterTen(t, major)
		rotate := func(to string) {
			o.statements(`begin; alter table outbox_events rename to ` + to + `; create table outbox_events (like ` + to + ` including all); ` +
				`alter publication PUB add table outbox_events; commit`)
		}
		rotate("o1")
		o.insertMany("order", 11, 1, 1)
		rotate("o2")
		o.exec(`drop table o2`)
		o.dropSlot()
		if _, stderr, code := o.run("recover", "--offline"); code != 3 || !strings.Contains(stderr, "was created after the gap began") {
			t.Errorf("recover: exit %d\n%s", code, stderr)
		}
		r := o.start()
		o.wantGap(r, "slot_missing")
		r.stop()
	})
}

// TestI9SwappedTwiceThenLost: the table in the middle still has its events. walpost does not say that all
// are published before an operator has followed the hint, which names that table.
func TestI9SwappedTwiceThenLost(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := afterTen(t, 0)
	for i, to := range []string{"o1", "o2"} {
		o.insertMany("order", 11+5*i, 5, 3)
		o.statements(`begin; alter table outbox_events rename to ` + to + `; create table outbox_events (like ` + to + ` including all); ` +
			`alter publication PUB add table outbox_events; commit`)
	}
	o.insertMany("order", 21, 5, 3)
	o.dropSlot()
	o.recoverAlone()
	r := o.start()
	r.awaitReason("gap")
	_, stderr, code := o.run("recover", "--wait", "1m")
	_, hint, _ := strings.Cut(stderr, "insert into ")
	hint, _, found := strings.Cut(hint, "; then")
	if code != 3 || !found || !strings.Contains(stderr, "public.o2 may have had its name") {
		t.Fatalf("recover: exit %d\n%s", code, stderr)
	}
	if v := o.verify(3); !strings.Contains(v.Text, "a gap is open") || len(v.Gaps) != 1 {
		t.Errorf("%+v", v)
	}
	o.exec("insert into " + hint)
	o.awaitCount("order", 25)
	o.must("recover", "--give-up", "its rows are copied")
	r.awaitReady()
	o.awaitConfirmed()
	seen := map[int]bool{}
	for _, record := range o.read("order") {
		seen[number(t, record)] = true
	}
	if len(seen) != 25 {
		t.Errorf("%d events of 25 are in Kafka", len(seen))
	}
	if v := o.verify(0); v.Events != 25 || strings.Contains(v.Text, "gap is open") {
		t.Errorf("%+v", v)
	}
	r.stop()
}

// TestI9Rewritten: a table that was rewritten has new transaction ids everywhere, and
// its old rows are not published again.
func TestI9Rewritten(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		o.createTopic("order")
		r := o.start()
		for n := range 5 {
			o.insertMany("order", 1+10*n, 10, 3)
			o.awaitConfirmed()
		}
		r.stop()
		o.exec(`alter table outbox_events add column more float default random()`)
		o.insertMany("order", 51, 10, 3)
		o.dropSlot()
		o.recoverAlone()
		r = o.start()
		o.awaitClosed(o.usualDoubt())
		r.awaitReady()
		r.stop()
		o.noRepeats("order", 60)
	})
}

// TestI9TableNotConfigured: a new outbox table is published, and the relay learns of it
// later. What it has skipped meanwhile is published when it does.
func TestI9TableNotConfigured(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		o.createTopic("order")
		r := o.start()
		o.insertMany("order", 1, 10, 3)
		r.awaitPublished(10)
		second := o.another(`begin; create table outbox_v2 (like outbox_events including all); alter publication PUB add table outbox_v2; commit`)
		second.insertMany("order", 11, 10, 3)
		second.wantGap(r, "table_unknown")
		if _, stderr, code := o.run("recover", "--wait", "1m"); code != 3 || !strings.Contains(stderr, "--table public.outbox_v2") {
			t.Errorf("recover: exit %d\n%s", code, stderr)
		}
		second.insertMany("order", 21, 10, 3)
		o.awaitConfirmed()
		r.stop()
		second.insertMany("order", 31, 10, 3)
		r = o.start("--table", second.table)
		o.heals(r, "table_unknown")
		o.awaitCount("order", 40)
		checkNumbers(t, o.read("order"), 40)
		r.stop()
	})
}

// TestTableIsNoOutbox: an operator says so once.
func TestTableIsNoOutbox(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := afterTen(t, major)
		second := o.another(`begin; create table outbox_v2 (like outbox_events including all); create table plain (id int); ` +
			`alter publication PUB add table outbox_v2, plain; commit; insert into plain values (1)`)
		second.insertMany("order", 11, 10, 3)
		r := o.start()
		second.wantGap(r, "table_unknown")
		o.must("recover", "--give-up", "it is an archive")
		r.awaitReady()
		r.stop()
		second.insertMany("order", 21, 10, 3)
		r = o.start()
		o.insertMany("order", 11, 10, 3)
		r.awaitPublished(10)
		r.awaitReady()
		o.must("status")
		r.stop()
		checkNumbers(t, o.read("order"), 20)
	})
}

// TestI9TableMoved: the application writes to a new table before that is published, and
// while a relay still works with the old one.
func TestI9TableMoved(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		o.createTopic("order")
		r := o.start()
		second := o.another(`create table outbox_v2 (like outbox_events including all)`)
		second.insertMany("order", 11, 10, 3)
		o.insertMany("order", 1, 10, 3)
		r.awaitPublished(10)
		o.awaitConfirmed()
		r.stop()
		r = second.start("--poll-interval", "1s")
		r.awaitReason("publication")
		o.statements(`alter publication PUB add table outbox_v2`)
		second.wantGap(r, "publication_changed")
		second.recovers(r, 20)
		r.stop()
	})
}

// TestI9Inherited: rows of a table that inherits from the outbox are not in the stream. The
// relay holds, and goes on when the hint is followed.
func TestI9Inherited(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		o.createTopic("order")
		r := o.start("--poll-interval", "1s")
		o.insertMany("order", 1, 10, 3)
		r.awaitPublished(10)
		o.exec(`create table outbox_2026 () inherits (outbox_events)`)
		o.exec(`create function elsewhere() returns trigger language plpgsql as $$ begin insert into outbox_2026 values (new.*); return null; end $$`)
		o.exec(`create trigger elsewhere before insert on outbox_events for each row execute function elsewhere()`)
		o.insertMany("order", 11, 10, 3)
		r.awaitReason("table")
		for _, command := range []string{"status", "init"} {
			if _, stderr, code := o.runJSON(command); code == 0 || !strings.Contains(stderr, "inherits from the outbox table") || !strings.Contains(stderr, "drop table") {
				t.Errorf("%s: exit %d\n%s", command, code, stderr)
			}
		}
		o.statements(`drop trigger elsewhere on outbox_events; begin; insert into "public"."outbox_events" overriding system value select * from "public"."outbox_2026"; drop table "public"."outbox_2026"; commit`)
		o.heals(r, "publication_changed")
		o.awaitCount("order", 20)
		checkNumbers(t, o.read("order"), 20)
		r.stop()
	})
}

// TestI9DroppedThenLost: rows waited in a table that was dropped, and the slot is lost.
// What the new table has does not close the gap.
func TestI9DroppedThenLost(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := afterTen(t, major)
		o.insertMany("order", 11, 10, 3)
		o.statements(`begin; alter table outbox_events rename to outbox_old; create table outbox_events (like outbox_old including all); ` +
			`alter publication PUB add table outbox_events; commit; drop table outbox_old`)
		o.insertMany("order", 21, 10, 3)
		o.dropSlot()
		o.recoverAlone()
		r := o.start()
		testkit.Await(t, "what cannot be refilled", func() bool {
			return query[bool](o, `select coalesce(backfill_error ->> 'text', '') like '%when it was dropped%' from walpost.gap where slot = $1`, o.slot)
		})
		o.wantGap(r, "slot_missing")
		if ids := o.missing("order"); len(ids) > 0 {
			t.Errorf("%d events of the new table are missing", len(ids))
		}
		r.stop()
	})
}

// TestI9DroppedUnseen: the same within seconds, while the relay does not look. The publication is made anew,
// too, as by a script that makes everything.
func TestI9DroppedUnseen(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, 0)
	r := o.publishTen("--poll-interval", "1m")
	o.statements(`drop publication ` + o.slot)
	o.insertMany("order", 11, 5, 3)
	o.statements(`create table next (like ` + o.table + ` including all); drop table ` + o.table + `; alter table next rename to outbox_events`)
	o.statements(`create publication ` + o.slot + ` for table ` + o.table + ` with (publish = 'insert')`)
	o.insertMany("order", 16, 10, 3)
	testkit.Await(t, "a gap that says what is gone", func() bool {
		return query[bool](o, `select coalesce(bool_or(backfill_error ->> 'text' like '%written to it outside the publication%'), false) from walpost.gap where slot = $1 and closed_at is null`, o.slot)
	})
	o.wantGap(r, "publication_changed")
	r.stop()
}

// TestI9BackfilledThenPublished: the transaction that makes a table writes rows to it before it publishes it. The
// server leaves them out. They are published from the table.
func TestI9BackfilledThenPublished(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	const rows = `insert into %s (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select gen_random_uuid(), 'order', '1', 'Created', jsonb_build_object('n', n), now() from generate_series(11, 15) n`
	onMajors(t, func(t *testing.T, major int) {
		t.Run("new in the configuration", func(t *testing.T) {
			t.Parallel()
			o := newOutbox(t, major)
			r := o.publishTen()
			second := o.another(`begin; create table outbox_v2 (like outbox_events including all); ` + fmt.Sprintf(rows, "outbox_v2") +
				`; alter publication PUB add table outbox_v2; commit`)
			o.awaitConfirmed()
			r.stop()
			r = o.start("--table", second.table)
			second.insertMany("order", 16, 5, 3)
			r.awaitReason("gap")
			o.recover(o.usualDoubt(), "--table", second.table, "--wait", "1m")
			r.awaitReady()
			if ids := second.missing("order"); len(ids) > 0 {
				t.Errorf("%d events are missing", len(ids))
			}
			r.stop()
		})
		t.Run("in the place of another one", func(t *testing.T) {
			t.Parallel()
			o := newOutbox(t, major)
			r := o.publishTen("--poll-interval", "1s")
			o.statements(`begin; alter table outbox_events rename to outbox_archive; create table outbox_events (like outbox_archive including all); ` +
				fmt.Sprintf(rows, "outbox_events") + `; alter publication PUB add table outbox_events; commit`)
			o.insertMany("order", 16, 5, 3)
			o.heals(r, "publication_changed")
			o.awaitCount("order", 20)
			checkNumbers(t, o.read("order"), 20)
			r.stop()
		})
	})
}
