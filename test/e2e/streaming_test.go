package e2e

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

const (
	fallbacksMetric = "walpost_streaming_fallbacks_total"
	ledgerImportSQL = `insert into ledger select repeat('x', 200) from generate_series(1, 2000)`
)

// newStreamingOutbox returns an outbox in a database for which ledgerImportSQL is a large transaction.
func newStreamingOutbox(t *testing.T, major int) *outbox {
	o := bareOutbox(t, testkit.Postgres(t, major).NewDB(t), testkit.Kafka(t).Addr())
	o.must("init", "--create-table") // newOutbox alters the table, which causes a fallback
	o.exec(`alter database ` + query[string](o, `select quote_ident(current_database())`) + ` set logical_decoding_work_mem = '64kB'`)
	o.exec(`create table ledger (note text)`)
	o.createTopic("order")
	return o
}

// beginImport opens a large transaction with event n, and flushes its WAL.
func (o *outbox) beginImport(begin string, n int) *pgx.Conn {
	conn := testkit.Connect(o.t, o.dsn)
	testkit.ExecOn(o.t, conn, begin)
	o.insertIn(conn, newEvent("order", "a", n))
	testkit.ExecOn(o.t, conn, ledgerImportSQL)
	o.exec(`insert into ledger values ('')`)
	return conn
}

func (o *outbox) awaitSlotStatistics(condition string) {
	o.t.Helper()
	testkit.Await(o.t, condition, func() bool {
		return query[bool](o, `select exists (select from pg_stat_replication_slots where slot_name = $1 and `+condition+`)`, o.slot)
	})
}

// TestStreamingSurvivesKillAndReconnect: the slot passes a held event, which still arrives after a kill, and is the proof of the next session.
func TestStreamingSurvivesKillAndReconnect(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newStreamingOutbox(t, major)
		r := o.start("--streaming")
		r.awaitReady()
		open := o.beginImport("begin", 2)
		o.insert(newEvent("order", "a", 1))
		o.awaitConfirmed()
		o.awaitSlotStatistics("stream_bytes > 0 and spill_bytes = 0")
		o.inOrder("order", 1)
		r.kill()

		r = o.start("--streaming")
		testkit.ExecOn(t, open, ledgerImportSQL+"; commit")
		o.awaitCount("order", 2)
		o.awaitConfirmed() // an earlier reconnect reads the large transaction again, which can cause a fallback
		o.exec(`select pg_terminate_backend(active_pid) from pg_replication_slots where slot_name = $1`, o.slot)
		o.insert(newEvent("order", "a", 3))
		o.awaitConfirmed()
		r.awaitReady()
		o.inOrder("order", 3)
		if n, gaps := r.metric(fallbacksMetric), query[int](o, `select count(*)::int from walpost.gap`); n > 0 || gaps > 0 {
			t.Errorf("%v fallbacks and %d gaps", n, gaps)
		}
		r.stop()
	})
}

// TestStreamingFallback: a relay reconnects although the transaction has locked the outbox, and its successor tries streaming for itself.
func TestStreamingFallback(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		o := newStreamingOutbox(t, major)
		first := o.start("--streaming")
		first.awaitReady()
		locking := o.beginImport("begin; savepoint s; lock "+o.table, 99)
		testkit.Await(t, "a fallback", func() bool { return first.metric(fallbacksMetric) == 1 })
		o.awaitConfirmed()
		testkit.ExecOn(t, locking, "rollback to s; commit")

		second := o.start("--streaming")
		o.awaitWaiting(second)
		open := o.beginImport("begin; savepoint s", 2)
		o.insert(newEvent("order", "a", 1))
		first.stop()
		testkit.ExecOn(t, open, ledgerImportSQL+"; commit")
		testkit.Await(t, "the second relay's fallback", func() bool { return second.metric(fallbacksMetric) == 1 })
		o.awaitConfirmed()
		o.inOrder("order", 2)
		second.stop()
	})
}

// TestStreamingBesideAnAlteredOutbox: the stream cannot show whether the server has decoded with an outdated catalog.
func TestStreamingBesideAnAlteredOutbox(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o := newStreamingOutbox(t, 0)
	r := o.start("--streaming")
	r.awaitReady()
	open := testkit.Connect(t, o.dsn)
	testkit.ExecOn(t, open, "begin; "+ledgerImportSQL)
	o.exec("alter table " + o.table + " add note text")
	o.insertIn(open, newEvent("order", "a", 1))
	testkit.ExecOn(t, open, "commit")
	o.awaitCount("order", 1)
	if n := r.metric(fallbacksMetric); n != 1 {
		t.Errorf("%v fallbacks, want 1", n)
	}
	r.stop()
}

func TestStreamingIsOffByDefault(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o := newStreamingOutbox(t, 0)
	r := o.start()
	testkit.ExecOn(t, o.beginImport("begin", 1), "commit")
	o.awaitCount("order", 1)
	o.awaitSlotStatistics("stream_bytes = 0 and spill_bytes > 0")
	r.stop()
}

// TestNarrowingAPublication follows docs/large-transactions.md.
func TestNarrowingAPublication(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o := newStreamingOutbox(t, 0)
	o.publication = "wide"
	o.exec(`create publication wide for all tables with (publish = 'insert')`)
	o.dropSlot()
	o.exec(`delete from walpost.checkpoint`)
	o.exec(`select pg_create_logical_replication_slot($1, 'pgoutput')`, o.slot)
	r := o.start("--streaming", "--snapshot", "none")
	r.awaitReady()
	testkit.ExecOn(t, o.beginImport("begin", 1), "commit")
	o.awaitCount("order", 1)
	o.awaitSlotStatistics("stream_bytes = 0 and spill_bytes > 0")
	const advice = "large-transactions.md#narrowing-a-publication"
	o.says(0, advice, "check", "--streaming")
	if stdout, stderr, code := o.run("check"); code != 0 || strings.Contains(stdout, advice) {
		t.Errorf("check without streaming: exit %d\n%s%s", code, stdout, stderr)
	}

	o.exec(`create publication narrow for table ` + o.table + ` with (publish = 'insert', publish_via_partition_root)`)
	o.awaitConfirmed()
	r.stop()
	o.insert(newEvent("order", "a", 2))
	o.publication = "narrow"
	r = o.start("--streaming")
	o.heals(r, "publication_changed")
	testkit.ExecOn(t, o.beginImport("begin", 3), "commit")
	o.awaitSlotStatistics("stream_bytes > 0")
	o.awaitConfirmed()
	o.inOrder("order", 3)
	r.stop()
}
