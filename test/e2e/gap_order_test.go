package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestGapComesFirst: the table leaves the publication and comes back. The missing events are
// published before later ones, also when no relay was running meanwhile.
func TestGapComesFirst(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	o := newOutbox(t, 0)
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("order"), Partitions: 1})
	r := o.start("--poll-interval", "1s")
	o.insertMany("order", 1, 3, 1)
	r.awaitPublished(3)
	r.awaitReady()
	o.exec(`alter publication ` + o.slot + ` drop table ` + o.table)
	o.insertMany("order", 4, 2, 1)
	r.awaitReason("publication")
	o.exec(`alter publication ` + o.slot + ` add table ` + o.table)
	o.insertMany("order", 6, 5, 1)
	o.awaitCount("order", 10)
	r.awaitReady()
	r.stop()

	o.exec(`alter publication ` + o.slot + ` drop table ` + o.table)
	o.insertMany("order", 11, 2, 1)
	o.exec(`alter publication ` + o.slot + ` add table ` + o.table)
	o.insertMany("order", 13, 5, 1)
	r = o.start("--poll-interval", "1s")
	o.awaitCount("order", 17)
	r.awaitReady()
	r.stop()
	o.firstInOrder("order")
	checkNumbers(t, o.read("order"), 17)
}

// firstInOrder demands that the first copies of events have the order of their numbers.
func (o *outbox) firstInOrder(aggregateType string) {
	o.t.Helper()
	first, last := map[int]bool{}, 0
	for _, rec := range o.read(aggregateType) {
		n := number(o.t, rec)
		if !first[n] && n < last {
			o.t.Errorf("%d comes first behind %d, and maybe others", n, last)
			return
		}
		first[n], last = true, max(last, n)
	}
}

// TestGapComesFirstInTheStream: the publication lacks the table for a moment, while events
// flow and the relay does not look. The next row tells it, and what is missing comes before.
func TestGapComesFirstInTheStream(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		for name, ddl := range map[string][2]string{
			"taken out":    {`alter publication PUB drop table TABLE`, `alter publication PUB add table TABLE`},
			"other rows":   {`alter publication PUB set (publish = 'update')`, `alter publication PUB set (publish = 'insert')`},
			"made anew":    {`drop publication PUB`, `create publication PUB for table TABLE with (publish = 'insert')`},
			"new table":    {`begin; alter table TABLE rename to old; create table TABLE (like old including all); commit`, `alter publication PUB add table TABLE`},
			"old one gone": {`begin; create table next (like TABLE including all); drop table TABLE; alter table next rename to outbox_events; commit`, `alter publication PUB add table TABLE`},
		} {
			for _, away := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, away %v", name, away), func(t *testing.T) {
					t.Parallel()
					o := newOutboxAt(t, testkit.Postgres(t, major).NewDB(t), testkit.Kafka(t).Addr())
					testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("order"), Partitions: 1})
					change := func(sql string) {
						t.Helper()
						o.statements(strings.NewReplacer("PUB", o.slot, "TABLE", o.table).Replace(sql))
					}
					r := o.start("--poll-interval", "1m")
					o.insertMany("order", 1, 2, 1)
					r.awaitPublished(2)
					o.awaitConfirmed()
					if away {
						r.stop()
					}
					o.insertMany("order", 3, 1, 1)
					change(ddl[0])
					o.insertMany("order", 4, 2, 1)
					change(ddl[1])
					for n := 6; n <= 10; n++ {
						o.insertMany("order", n, 1, 1)
					}
					if away {
						r = o.start("--poll-interval", "1m")
					}
					testkit.Await(t, "the last event", func() bool {
						return slices.ContainsFunc(o.read("order"), func(rec topic.Record) bool { return number(t, rec) == 10 })
					})
					r.stop()
					o.firstInOrder("order")
					checkNumbers(t, o.read("order"), 10)
				})
			}
		}
	})
}

// TestOrderOfASequenceThatBeginsAgain: while the slot is gone, the numbers of the rows begin again. What is
// missing comes in the order in which it was written, and so does what a replay reads from the table.
func TestOrderOfASequenceThatBeginsAgain(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, 0)
	for _, name := range []string{"order", "again"} {
		testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic(name), Partitions: 1})
	}
	r := o.start()
	o.insertMany("order", 1, 30, 3)
	r.awaitPublished(30)
	o.awaitConfirmed()
	r.stop()
	o.dropSlot()
	o.insertMany("order", 31, 30, 3)
	o.exec(`alter table ` + o.table + ` alter column seq restart with 1`)
	o.insertMany("order", 61, 30, 3)
	o.recoverAlone()
	r = o.start()
	o.awaitCount("order", 90)
	r.awaitReady()
	o.insertMany("order", 91, 10, 3)
	o.awaitCount("order", 100)
	o.awaitConfirmed()
	o.firstInOrder("order")
	o.noRepeats("order", 100)
	if v := o.verify(0); v.Events != 100 || !strings.Contains(v.Text, "cannot be checked for order") {
		t.Errorf("%+v", v)
	}
	o.must("replay", "--in-topic", o.topic("order"), "--to-topic", o.topic("again"), "--rate", "0")
	o.firstInOrder("again")
	checkNumbers(t, o.read("again"), 100)
	r.stop()
}

// TestGapBehindAFullMemory: events wait in the WAL when the publication changes, because Kafka
// takes none. Those of the gap are published after them.
func TestGapBehindAFullMemory(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, 0)
	r := o.start("--poll-interval", "1s", "--in-flight-bytes", "1MiB", "--quarantine=false")
	const waiting = 20_000
	o.insertMany("order", 1, waiting, 7)
	end := query[string](o, `select pg_current_wal_insert_lsn()::text`)
	r.await("a look behind them", func(s admin.Status) bool {
		return s.Slot.CurrentLSN != nil && query[bool](o, `select $1::pg_lsn >= $2::pg_lsn`, *s.Slot.CurrentLSN, end)
	})
	o.statements(`drop publication ` + o.slot + `; create publication ` + o.slot + ` for table ` + o.table + ` with (publish = 'insert')`)
	o.insertMany("order", waiting+1, 10, 7)
	r.awaitSaid("events may be missing")
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("order"), Partitions: 1})
	testkit.Await(t, "all events", func() bool { return len(o.missing("order")) == 0 })
	r.awaitReady()
	r.stop()
	o.firstInOrder("order")
}

// TestGapOfAnOpenTransaction: a row that the publication left out is committed when the gap is
// being filled, because its transaction lasts.
func TestGapOfAnOpenTransaction(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	server := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true}) // the relay waits for all transactions
	o := newOutboxAt(t, server.DSN("postgres"), testkit.Kafka(t).Addr())
	o.createTopic("order")
	r := o.start("--poll-interval", "1m")
	o.insertMany("order", 1, 3, 1)
	r.awaitPublished(3)
	o.exec(`alter publication ` + o.slot + ` drop table ` + o.table)
	tx, err := testkit.Connect(t, o.dsn).Begin(t.Context())
	must.OK(t, err)
	o.insertIn(tx, newEvent("order", "0", 4))
	o.exec(`alter publication ` + o.slot + ` add table ` + o.table)
	o.insertMany("order", 5, 1, 1)
	r.awaitSaid("events may be missing")
	must.OK(t, tx.Commit(t.Context()))
	testkit.Await(t, "all events", func() bool { return len(o.missing("order")) == 0 })
	r.awaitReady()
	r.stop()
}

// TestRowsDecidedOn: a row makes no event, and an operator has discarded it. When a gap is
// filled from the table, it does not come back.
func TestRowsDecidedOn(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	r := o.start("--poll-interval", "1s")
	o.insertMany("order", 1, 3, 1)
	r.awaitPublished(3)
	o.insertMany("bad type", 1, 1, 1)
	o.insertMany("worse type", 1, 1, 1)
	o.awaitQuarantined("refused", 2)
	o.awaitConfirmed()
	o.must("quarantine", "discard", query[string](o, `select min(id)::text from walpost.quarantine where slot = $1`, o.slot), "--reason", "test")
	r.stop()
	o.exec(`select pg_drop_replication_slot('` + o.slot + `')`)
	o.must("init")
	r = o.start("--poll-interval", "1s")
	testkit.Await(t, "a closed gap", func() bool {
		return query[bool](o, `select count(*) > 0 and bool_and(closed_at is not null) from walpost.gap where slot = $1`, o.slot)
	})
	o.insertMany("order", 4, 1, 1)
	o.awaitCount("order", 4)
	if n := query[int](o, `select count(*)::int from walpost.quarantine where slot = $1`, o.slot); n != 2 {
		t.Errorf("%d rows in quarantine, want the 2 of before", n)
	}
	r.stop()
}

// TestDiscardedWithAnotherTopic: an operator has discarded an event, and the configuration has other topics since. When
// a gap is filled from the table, the event does not come back.
func TestDiscardedWithAnotherTopic(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := refusingLarge(t)
	r := o.start()
	o.insertMany("order", 1, 3, 1)
	r.awaitPublished(3)
	o.insertLarge("doc", "a", 1, 2_000_000)
	o.awaitQuarantined("refused", 1)
	o.awaitConfirmed()
	o.must("quarantine", "discard", "--code", "MESSAGE_TOO_LARGE", "--reason", "test")
	r.stop()
	o.exec(`select pg_drop_replication_slot($1)`, o.slot)
	o.exec(`update walpost.checkpoint set published_before = '3', written_by = null where slot = $1`, o.slot) // the gap has all rows, and this is no dump
	o.prefix += "_new"
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("doc"), Partitions: 1, Config: map[string]string{"max.message.bytes": "20000000"}})
	o.createTopic("order")
	o.must("init")
	r = o.start()
	o.insertLarge("doc", "a", 2, 10)
	o.awaitCount("doc", 1)
	r.awaitReady()
	r.stop()
	if n := len(o.read("doc")); n != 1 {
		t.Errorf("%d records, want only the event that was not discarded", n)
	}
}
