package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// writtenAnew gives all rows new transaction ids, while the table is in no publication, and writes
// count rows in that time.
func (o *outbox) writtenAnew(n0, count int) {
	o.t.Helper()
	o.statements(`alter publication PUB drop table outbox_events; alter table outbox_events alter column tenant_id type varchar(300)`)
	if count > 0 {
		o.insertMany("order", n0, count, 3)
	}
	o.statements(`alter publication PUB add table outbox_events`)
}

// TestI9HistoryOfATableWrittenAnew: the topic does not have the old events any more, and their
// transaction ids are new. Only what is missing is published.
func TestI9HistoryOfATableWrittenAnew(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		r := o.publishTen("--poll-interval", "1s")
		o.awaitNewest()
		o.expire("order")
		o.writtenAnew(11, 5)
		o.heals(r, "publication_changed")
		o.insertMany("order", 16, 5, 3)
		r.awaitPublished(20)
		r.stop()
		for _, rec := range o.read("order") {
			if n := number(t, rec); n <= 10 {
				t.Errorf("event %d comes again", n)
			}
		}
		o.noneTwice("order", 10)
	})
}

// TestI9HistoryOfASequenceThatBeginsAgain: the rows that are missing have lower numbers than those that were
// published.
func TestI9HistoryOfASequenceThatBeginsAgain(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, 0)
	r := o.publishTen("--poll-interval", "1s")
	o.awaitNewest()
	o.exec(`alter table ` + o.table + ` alter column seq restart with 1`)
	o.writtenAnew(11, 5)
	o.heals(r, "publication_changed")
	r.stop()
	o.noneTwice("order", 15)
}

// TestI9HistoryThatNothingTells: where rows have no numbers, an operator decides. The gap stays open
// until then, and events flow on.
func TestI9HistoryThatNothingTells(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newOutbox(t, major)
		o.exec(`alter table outbox_events drop column seq`)
		r := o.publishTen("--poll-interval", "1s")
		o.expire("order")
		from := query[string](o, `select to_char(clock_timestamp() at time zone 'utc', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"')`)
		o.writtenAnew(11, 5)
		testkit.Await(t, "a gap that is left to the operator", func() bool {
			return query[bool](o, `select coalesce(bool_and(backfill_outcome = 'needs_from'), false) from walpost.gap where slot = $1`, o.slot)
		})
		o.wantGap(r, "publication_changed")
		o.createTopic("other")
		o.insertMany("other", 1, 5, 3)
		o.awaitCount("other", 5)
		if plan := o.must("recover", "--plan"); !strings.Contains(plan, "Kafka lacks 15 of 20 events") { // the topic keeps records for ever, so they may have been lost as well
			t.Errorf("plan:\n%s", plan)
		}
		if out := o.recover(o.usualDoubt(), "--from", from, "--wait", "1m"); !strings.Contains(out, "the backfill published") {
			t.Errorf("recover: %s", out)
		}
		r.awaitReady()
		r.stop()
		o.noneTwice("order", 5)
		o.noneTwice("other", 5)
	})
}

// TestI9HistoryOfADump: an upgrade by the book, with a dump, when the topic does not have the old events
// any more.
func TestI9HistoryOfADump(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	old := newOutbox(t, 0)
	r := old.publishTen()
	old.awaitNewest()
	old.expire("order")
	old.insertMany("order", 11, 5, 3)
	r.awaitPublished(15)
	old.must("drain")
	r.stop()

	there := *old
	o := &there
	o.dsn = testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true}).DSN("postgres")
	o.reconnect()
	o.must("init", "--create-table")
	o.dropSlot()
	o.exec(`delete from walpost.checkpoint`)
	o.restore(old)
	o.recoverAlone()
	r = o.start()
	o.awaitClosed(counterReset)
	r.awaitReady()
	o.must("status")
	o.insertMany("order", 16, 5, 3)
	r.awaitPublished(5)
	r.stop()
	o.noneTwice("order", 10)
}
