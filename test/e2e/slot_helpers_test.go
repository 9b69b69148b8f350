package e2e

import (
	"context"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// confirmed waits until the slot has confirmed everything that is in the WAL
// now.
func (o *outbox) awaitConfirmed() {
	o.t.Helper()
	if o.polled {
		o.awaitPolled()
		return
	}
	var now string
	must.OK(o.t, o.db.QueryRow(o.t.Context(), `select pg_current_wal_insert_lsn()::text`).Scan(&now))
	testkit.Await(o.t, "confirmation of "+now, func() bool {
		var ok bool
		err := o.db.QueryRow(o.t.Context(), `select confirmed_flush_lsn >= $1::pg_lsn from pg_replication_slots where slot_name = $2`, now, o.slot).Scan(&ok)
		return err == nil && ok
	})
}

// awaitSlotFree waits until the server has noticed that a session is over.
func (o *outbox) awaitSlotFree() {
	o.t.Helper()
	testkit.Await(o.t, "the free slot", func() bool {
		return query[bool](o, `select not active from pg_replication_slots where slot_name = $1`, o.slot)
	})
}

// dropSlot does it as soon as the server lets it.
func (o *outbox) dropSlot() {
	o.t.Helper()
	o.awaitSlotFree()
	o.exec(`select pg_drop_replication_slot($1)`, o.slot)
}

// holdSlot has the slot as Debezium has it; the function releases it.
func (o *outbox) holdSlot() (release func()) { return o.holdSlotAs("Debezium Streaming") }

func (o *outbox) holdSlotAs(application string) (release func()) {
	o.t.Helper()
	config, err := pg.ParseDSN(o.dsn)
	must.OK(o.t, err)
	conn, err := pg.ConnectReplication(o.t.Context(), pg.ReplicationConfig(config, application))
	must.OK(o.t, err)
	must.OK(o.t, pglogrepl.StartReplication(o.t.Context(), conn, o.slot, 0, pglogrepl.StartReplicationOptions{
		PluginArgs: []string{"proto_version '1'", "publication_names '" + o.slot + "'"},
	}))
	release = func() { closeHard(conn) }
	o.t.Cleanup(release)
	return release
}

// closeHard ends a session that streams.
func closeHard(conn *pgconn.PgConn) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = conn.Close(ctx)
}

// confirmedLSN is what the slot has confirmed.
func (o *outbox) confirmedLSN() (lsn string) {
	o.t.Helper()
	err := o.db.QueryRow(o.t.Context(), `select confirmed_flush_lsn::text from pg_replication_slots where slot_name = $1`, o.slot).Scan(&lsn)
	must.OK(o.t, err)
	return lsn
}

// confirmedBelow verifies that a transaction whose commit record begins at lsn is
// not confirmed. That the WAL below its commit record is may happen: a slow insert
// leaves time for a keepalive there, and the server skips only commits that begin
// below the confirmed position (SnapBuildXactNeedsSkip).
func (o *outbox) confirmedBelow(lsn string) {
	o.t.Helper()
	confirmed := o.confirmedLSN()
	var ok bool
	must.OK(o.t, o.db.QueryRow(o.t.Context(), `select $1::pg_lsn <= $2::pg_lsn`, confirmed, lsn).Scan(&ok))
	if !ok {
		o.t.Errorf("confirmed %s, but the event that committed at %s is not published", confirmed, lsn)
	}
}

// walNow is the end of the WAL: what commits later is above it.
func (o *outbox) walNow() (lsn string) {
	o.t.Helper()
	must.OK(o.t, o.db.QueryRow(o.t.Context(), `select pg_current_wal_insert_lsn()::text`).Scan(&lsn))
	return lsn
}

func (o *outbox) confirmed() string {
	o.t.Helper()
	// As walpost prints it: PostgreSQL 19 pads the second half with zeros.
	return query[string](o, `select regexp_replace(confirmed_flush_lsn::text, '/0+(.)', '/\1') from pg_replication_slots where slot_name = $1`, o.slot)
}

// committedBehindSlot counts the transactions for which pg_upgrade would refuse the slot.
func (o *outbox) committedBehindSlot() int {
	o.t.Helper()
	end := query[string](o, `select pg_current_wal_insert_lsn()::text`)
	o.exec(`create extension pg_walinspect`)
	return query[int](o, `select count(*) from pg_replication_slots, pg_get_wal_records_info(confirmed_flush_lsn, $2)
		where slot_name = $1 and resource_manager = 'Transaction' and record_type like 'COMMIT%'`, o.slot, end)
}

// awaitPolled waits until the cursor has passed everything that the table has.
func (o *outbox) awaitPolled() {
	o.t.Helper()
	testkit.Await(o.t, "the cursor", func() bool {
		var ok bool
		err := o.db.QueryRow(o.t.Context(), `select cardinality(window_end) = 0 and not exists (select from `+o.table+` where not pg_visible_in_snapshot(tx, done_snapshot))
			from walpost.poll_cursor`).Scan(&ok)
		return err == nil && ok
	})
}

// awaitAhead waits until the relay has confirmed more than its checkpoint says.
func (o *outbox) awaitAhead() {
	o.t.Helper()
	testkit.Await(o.t, "a slot that is further than the checkpoint", func() bool {
		o.exec(`select pg_logical_emit_message(true, 'noise', repeat('x', 1000))`)
		return query[bool](o, `select confirmed_flush_lsn > lsn from pg_replication_slots, walpost.checkpoint where slot_name = $1 and slot = $1`, o.slot)
	})
}

// killAhead kills a relay that has confirmed more than its checkpoint says. A lock keeps the checkpoint from catching up.
func (o *outbox) killAhead(r *relay) {
	o.t.Helper()
	testkit.Await(o.t, "a slot that is further than the locked checkpoint", func() bool {
		o.exec(`select pg_logical_emit_message(true, 'noise', repeat('x', 1000))`)
		o.exec(`begin`)
		defer o.exec(`rollback`)
		saved := query[string](o, `select lsn::text from walpost.checkpoint where slot = $1 for update`, o.slot)
		if !query[bool](o, `select confirmed_flush_lsn > nullif($2::text::pg_lsn, '0/0') is true from pg_replication_slots where slot_name = $1`, o.slot, saved) {
			return false
		}
		r.kill()
		// The server would still run a save that the relay has sent.
		o.exec(`select pg_terminate_backend(pid, 60000) from pg_stat_activity where datname = current_database() and application_name like 'walpost/%'`)
		return true
	})
}

// advance moves the slot of a relay that was killed to the end of the WAL.
func (o *outbox) advance() {
	o.t.Helper()
	testkit.Await(o.t, "a slot that nobody uses", func() bool {
		return query[bool](o, `select not active from pg_replication_slots where slot_name = $1`, o.slot)
	})
	o.exec(`select pg_replication_slot_advance($1, pg_current_wal_lsn())`, o.slot)
}

func (o *outbox) slots() int {
	o.t.Helper()
	return query[int](o, "select count(*) from pg_replication_slots where slot_name = $1", o.slot)
}
