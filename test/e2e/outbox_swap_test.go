package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestSwapGivesIDsAgain: an identity column gives the ids, and begins at 1 again in the table that took the
// place of the outbox. An operator who asks is told, and new events arrive after the statement that the hint names.
func TestSwapGivesIDsAgain(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := bareOutbox(t, testkit.Postgres(t, major).NewDB(t), testkit.Kafka(t).Addr())
		o.exec(`create table outbox_events (id bigint generated always as identity primary key, aggregatetype text not null,
			aggregateid text not null, type text not null, payload jsonb, created_at timestamptz default now())`)
		o.must("init")
		o.createTopic("order")
		write := func() {
			o.exec(`insert into outbox_events (aggregatetype, aggregateid, type, payload) select 'order', n::text, 'Created', '{}' from generate_series(1, 10) n`)
		}
		r := o.start()
		write()
		r.awaitPublished(10)
		o.awaitConfirmed()
		o.must("status")
		o.statements(`begin; alter table outbox_events rename to outbox_events_archive; create table outbox_events (like outbox_events_archive including all); alter publication PUB add table outbox_events; commit`)
		for _, command := range []string{"status", "init"} {
			_, stderr, _ := o.runJSON(command)
			_, hint, found := strings.Cut(stderr, "the ids of events of public.outbox_events_archive, up to 10")
			_, hint, _ = strings.Cut(hint, "hint: ")
			hint, _, _ = strings.Cut(hint, "\n")
			if !found || !strings.HasPrefix(hint, "select setval(") {
				t.Fatalf("%s:\n%s", command, stderr)
			}
			if command == "init" {
				o.exec(hint)
			}
		}
		write()
		r.awaitPublished(20)
		o.awaitConfirmed()
		o.must("status")
		r.stop()
		ids := map[string]bool{}
		for _, rec := range o.read("order") {
			ids[eventID(rec)] = true
		}
		if len(ids) != 20 {
			t.Errorf("%d ids of 20 events", len(ids))
		}
	})
}

// TestCopiedRows: the outbox table has a successor that begins with a copy of its rows. They are the same events
// for verify and for replay, and none comes again, also where Kafka does not have them any more.
func TestCopiedRows(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	const (
		successor = `create table successor (like outbox_events including all); insert into successor overriding system value select * from outbox_events`
		swap      = `alter table outbox_events rename to outbox_archive; alter table successor rename to outbox_events`
		publish   = `alter publication PUB add table outbox_events`
	)
	t.Run("in one transaction", func(t *testing.T) {
		t.Parallel()
		o := newOutbox(t, 0)
		o.createTopic("again")
		r := o.publishTen()
		o.statements(`begin; ` + successor + `; ` + swap + `; ` + publish + `; commit`)
		o.insertMany("order", 11, 5, 3)
		r.awaitPublished(15)
		o.awaitConfirmed()
		if v := o.verify(0); v.Events != 15 || len(v.Findings) > 0 {
			t.Errorf("%+v", v)
		}
		o.must("replay", "--in-topic", o.topic("order"), "--to-topic", o.topic("again"))
		o.noneTwice("again", 15)
		checkNumbers(t, o.read("again"), 15)
		o.noneTwice("order", 15)
		r.stop()
	})
	t.Run("into a published table", func(t *testing.T) {
		t.Parallel()
		o := newOutbox(t, 0)
		r := o.publishTen()
		o.statements(`begin; alter table outbox_events rename to outbox_archive; create table outbox_events (like outbox_archive including all); ` + publish + `; commit; ` +
			`insert into outbox_events overriding system value select * from outbox_archive where seq > 5`)
		r.awaitPublished(15)
		o.awaitConfirmed()
		if v := o.verify(0); v.Events != 10 || !strings.Contains(v.Text, "5 are duplicated because their rows were copied") {
			t.Errorf("%+v", v)
		}
		r.stop()
	})
	t.Run("published later", func(t *testing.T) {
		t.Parallel()
		o, _ := privateOutbox(t, pgserver.Options{FsyncOff: true}) // an open transaction of another test would put the first rows into the gap
		r := o.publishTen("--poll-interval", "1s")
		o.expire("order")
		o.statements(successor + `; begin; ` + swap + `; commit`)
		o.insertMany("order", 11, 5, 3)
		r.awaitReason("publication")
		o.statements(publish)
		// Kafka has deleted records as young as the missing rows, so the operator decides.
		testkit.Await(t, "a gap that is left to the operator", func() bool {
			return query[bool](o, `select exists (select from walpost.gap where slot = $1 and backfill_outcome is not null)`, o.slot)
		})
		o.must("recover", "--from", "all", "--wait", "2m")
		r.awaitReady()
		r.stop()
		o.noneTwice("order", 5)
	})
	t.Run("without the old table", func(t *testing.T) {
		t.Parallel()
		o := newOutbox(t, 0)
		r := o.publishTen("--poll-interval", "1s")
		o.expire("order")
		o.statements(successor + `; update successor set created_at = created_at - seq * interval '1 day', occurred_at = occurred_at - seq * interval '1 day'; ` +
			`begin; drop table outbox_events; alter table successor rename to outbox_events; commit`)
		o.insertMany("order", 11, 5, 3)
		r.awaitReason("publication")
		o.statements(publish)
		testkit.Await(t, "a gap that is left to the operator", func() bool {
			return query[bool](o, `select coalesce(bool_and(backfill_outcome = 'needs_from'), false) from walpost.gap where slot = $1`, o.slot)
		})
		o.recover(tableDropped, "--from", "1h", "--wait", "1m")
		r.awaitReady()
		r.stop()
		o.noneTwice("order", 5)
	})
}
