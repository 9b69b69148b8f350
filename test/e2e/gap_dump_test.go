package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI9DatabaseFromADump: the checkpoint came with a dump, and the transaction ids of
// the new server begin again: every row may be the one that is missing.
func TestI9DatabaseFromADump(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		for _, lower := range []bool{true, false} {
			databaseFromADump(t, major, lower)
		}
	})
}

// TestI9RestoredBesideTheOld: a restored database takes the place of another one on the
// same server. The slot belongs to the old one, so the hint names another slot, and what becomes of
// the old one. It is followed to its end.
func TestI9RestoredBesideTheOld(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		old := newOutbox(t, major)
		first := old.publishTen()
		old.awaitNewest()
		first.stop()
		restored := *old
		o := &restored
		o.dsn, o.slot = testkit.Postgres(t, major).NewDB(t), testkit.Unique("restored")
		o.reconnect()
		o.must("init", "--create-table")
		o.dropSlot()
		o.exec(`delete from walpost.checkpoint`)
		o.restore(old)
		o.insertMany("order", 11, 10, 3)
		o.slot = old.slot
		old.createTopic("waiting")
		old.insertMany("waiting", 1, 5, 3)
		o.start().wantExit(4, "belongs to database", "--slot NAME")
		if _, stderr, code := o.runJSON("status"); code != 3 || !strings.Contains(stderr, `"walpost drain" against "`+query[string](old, `select current_database()::text`)+`", run`) {
			t.Errorf("status: exit %d\n%s", code, stderr)
		}
		old.must("drain")
		old.noRepeats("waiting", 5)
		o.slot = testkit.Unique("another")
		o.must("init")
		r := o.start()
		o.healsWith(counterReset, r, "slot_missing")
		r.stop()
		o.noRepeats("order", 20)
		old.must("slot", "drop", "--reason", "another database has taken its place")
		o.dropSlot()
	})
}

func databaseFromADump(t *testing.T, major int, lower bool) {
	burn := `do $$ begin for i in 1..5000 loop perform pg_current_xact_id(); commit; end loop; end $$`
	old, _ := privateOutbox(t, pgserver.Options{Major: major})
	old.createTopic("order")
	if lower {
		old.exec(burn)
	}
	r := old.start()
	for n := range 5 { // until the checkpoint tells from which transaction on
		old.insertMany("order", 1+10*n, 10, 3)
		old.awaitConfirmed()
	}
	testkit.Await(t, "a transaction id in the checkpoint", func() bool {
		old.exec(`select pg_logical_emit_message(true, 'time', repeat('x', 1000000))`)
		return query[bool](old, `select published_before is not null from walpost.checkpoint where slot = $1`, old.slot)
	})
	old.awaitNewest() // after a dump, only that row shows where the backfill begins
	r.stop()
	old.insertMany("order", 51, 10, 3) // nothing publishes them before the dump

	there := *old
	o := &there
	o.dsn = testkit.PrivatePostgres(t, pgserver.Options{Major: major, FsyncOff: true}).DSN("postgres")
	o.reconnect()
	o.exec(`create table another (id int)`) // gives the outbox another OID than there
	o.must("init", "--create-table")
	if !lower {
		o.exec(burn)
	}
	o.dropSlot()
	o.exec(`delete from walpost.checkpoint`)
	o.restore(old)
	// Gaps whose positions the new server has not reached: one that was filled, and in one of the runs one that was not.
	o.exec(`insert into walpost.gap (slot, from_lsn, to_lsn, reason, description, closed_at)
		select $1, 'F00/0', 'F00/9', 'publication_changed', 'on the old server', closed from unnest(array[now(), null]) closed
		 where closed is not null or $2`, o.slot, !lower)
	o.start().wantExit(4, "does not exist", `"walpost recover --offline" recreates it`)
	if _, stderr, code := o.run("recover", "--wait", "1s"); code != 1 {
		t.Errorf("recover: exit %d\n%s", code, stderr)
	}
	r = o.start()
	o.awaitClosed(counterReset)
	r.awaitReady()
	o.must("status")
	// Until then the checkpoint has the old server's number of deleted rows, and the relay rightly leaves the next gap open.
	testkit.Await(t, "the relay to count deleted rows on this server", func() bool {
		return query[bool](o, `select strpos(counted_in, concat_ws(' ', extract(epoch from a.stats_reset), extract(epoch from d.stats_reset))) > 0
			from walpost.checkpoint, pg_stat_archiver a, pg_stat_database d where slot = $1 and datname = current_database()`, o.slot)
	})
	r.stop()
	o.noRepeats("order", 60)

	o.exec("drop publication " + o.slot)
	o.insertMany("order", 61, 10, 3)
	o.must("init")
	r = o.start()
	r.awaitReason("gap")
	o.recover(o.usualDoubt())
	o.insertMany("order", 71, 10, 3)
	o.awaitConfirmed()
	r.stop()
	o.noRepeats("order", 80)
}

// TestI9SwappedBeforeTheDump: another table took the place of the outbox while no relay ran, and then
// the server was lost. In the database from the dump nothing but a row tells which table had the name:
// what waits there is published, too.
func TestI9SwappedBeforeTheDump(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		for _, told := range []bool{true, false} {
			old, _ := privateOutbox(t, pgserver.Options{Major: major})
			r := old.publishTen()
			testkit.Await(t, "the row that was published last", func() bool {
				return query[bool](old, `select exists (select from walpost.checkpoint where slot = $1 and last_rows <> '{}')`, old.slot)
			})
			r.stop()
			if !told { // as of a relay that was killed soon
				old.exec(`update walpost.checkpoint set last_transactions = '{}', last_rows = '{}'`)
			}
			old.insertMany("order", 11, 10, 3)
			swap := `begin; alter table outbox_events rename to outbox_events_archive;
				create table outbox_events (like outbox_events_archive including all);
				alter publication ` + old.slot + ` add table outbox_events; commit`
			old.statements(swap)
			old.insertMany("order", 21, 10, 3)

			there := *old
			o := &there
			o.dsn = testkit.PrivatePostgres(t, pgserver.Options{Major: major, FsyncOff: true}).DSN("postgres")
			o.reconnect()
			o.exec(`create table another (id int)`)
			o.must("init", "--create-table")
			o.statements(swap)
			o.dropSlot()
			o.exec(`delete from walpost.checkpoint`)
			o.restore(old, "outbox_events_archive")
			o.recoverAlone()
			r = o.start()
			if !told {
				r.awaitReason("gap")
				const insert = "insert into public.outbox_events overriding user value select * from public.outbox_events_archive"
				testkit.Await(t, "the table and a command that publishes its rows", func() bool {
					_, stderr, _ := o.runJSON("status")
					return strings.Contains(stderr, insert)
				})
				o.exec(insert)
				o.must("recover", "--give-up", "the rows are published")
			} else {
				o.awaitClosed(counterReset)
			}
			r.awaitReady()
			o.must("status")
			o.awaitConfirmed()
			r.stop()
			if told {
				o.noRepeats("order", 30)
			} else if ids := o.missing("order"); len(ids) > 0 {
				t.Errorf("%d events are missing", len(ids))
			}
		}
	})
}
