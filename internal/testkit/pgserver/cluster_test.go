package pgserver_test

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// identity tells one history from another.
const identity = `select s.system_identifier || '/' || c.timeline_id from pg_control_system() s, pg_control_checkpoint() c`

func execute(t *testing.T, ctx context.Context, server *pgserver.Server, statements ...string) {
	t.Helper()
	conn, err := pgx.Connect(ctx, server.DSN("postgres"))
	must.OK(t, err)
	defer conn.Close(ctx)
	for _, sql := range statements {
		if _, err := conn.Exec(ctx, sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
}

const (
	rows  = "select count(*)::int from t"
	slots = "select count(*)::int from pg_replication_slots where slot_type = 'logical'"
)

func wantCounts(t *testing.T, ctx context.Context, server *pgserver.Server, when string, wantRows, wantSlots int) {
	t.Helper()
	if got := query[int](t, ctx, server.DSN("postgres"), rows); got != wantRows {
		t.Errorf("%s: %d rows, want %d", when, got, wantRows)
	}
	if got := query[int](t, ctx, server.DSN("postgres"), slots); got != wantSlots {
		t.Errorf("%s: %d slots, want %d", when, got, wantSlots)
	}
}

func TestSnapshotRestore(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	for _, major := range []int{14, 18} {
		t.Run("", func(t *testing.T) {
			t.Parallel()
			ctx, server := start(t, pgserver.Options{Major: major, FsyncOff: true})
			execute(t, ctx, server, "create table t (n int)", "insert into t values (1)",
				"select pg_create_logical_replication_slot('s', 'pgoutput')")
			before := query[string](t, ctx, server.DSN("postgres"), identity)
			snapshot, err := server.Snapshot(ctx)
			must.OK(t, err)
			execute(t, ctx, server, "insert into t values (2)")
			until := query[string](t, ctx, server.DSN("postgres"), "select pg_current_wal_insert_lsn()::text")
			execute(t, ctx, server, "insert into t values (3)", "checkpoint")

			restore := func(how pgserver.Restoration) {
				must.OK(t, server.Restore(ctx, snapshot, how))
			}
			restore(pgserver.Restoration{Until: until, WithoutSlots: true})
			wantCounts(t, ctx, server, "restored to a point in time", 2, 0)
			execute(t, ctx, server, "checkpoint", "insert into t values (4)")
			if got := query[string](t, ctx, server.DSN("postgres"), identity); got != before[:len(before)-1]+"2" {
				t.Errorf("recovered: %s, want the next timeline of %s", got, before)
			}
			restore(pgserver.Restoration{WithoutSlots: true})
			wantCounts(t, ctx, server, "restored from a base backup", 1, 0)
			execute(t, ctx, server, "insert into t values (5)")
			restore(pgserver.Restoration{})
			wantCounts(t, ctx, server, "restored from a snapshot", 1, 1)
			if got := query[string](t, ctx, server.DSN("postgres"), identity); got != before {
				t.Errorf("restored: %s, want %s", got, before)
			}
			if err := snapshot.Remove(); err != nil {
				t.Error(err)
			}
		})
	}
}

func standby(t *testing.T, ctx context.Context, primary *pgserver.Server, o pgserver.StandbyOptions) *pgserver.Server {
	t.Helper()
	server, err := primary.Standby(ctx, o)
	must.OK(t, err)
	t.Cleanup(func() {
		if err := server.Close(); err != nil {
			t.Error(err)
		}
	})
	return server
}

func TestPromoteSynchronousStandby(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	ctx, old := start(t, pgserver.Options{Major: 15, FsyncOff: true})
	server := standby(t, ctx, old, pgserver.StandbyOptions{Synchronous: true})
	execute(t, ctx, old, "create table t (n int)", "insert into t values (1)",
		"select pg_create_logical_replication_slot('s', 'pgoutput')")
	must.OK(t, old.Kill9(ctx))
	must.OK(t, server.Promote(ctx))
	execute(t, ctx, server, "insert into t values (2)")
	wantCounts(t, ctx, server, "promoted", 2, 0)

	// The old primary comes back by itself, and the new one gets a standby.
	must.OK(t, old.Asynchronous())
	must.OK(t, old.StartAgain(ctx))
	execute(t, ctx, old, "insert into t values (3)")
	wantCounts(t, ctx, old, "stale", 2, 1)
	next := standby(t, ctx, server, pgserver.StandbyOptions{Synchronous: true})
	execute(t, ctx, server, "insert into t values (4)")
	must.OK(t, next.Promote(ctx))
	wantCounts(t, ctx, next, "promoted", 3, 0)
}

func TestPromoteDetachedStandbyWithSlots(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	ctx, old := start(t, pgserver.Options{Major: 17, FsyncOff: true})
	execute(t, ctx, old, "create table t (n int)", "insert into t values (1)",
		"select pg_create_logical_replication_slot('s', 'pgoutput', false, false, true)")
	server := standby(t, ctx, old, pgserver.StandbyOptions{SyncSlots: true})
	execute(t, ctx, old, "select pg_log_standby_snapshot()",
		"select pg_replication_slot_advance('s', pg_current_wal_lsn())")
	const synced = "select count(*)::int from pg_replication_slots where synced and not temporary"
	for query[int](t, ctx, server.DSN("postgres"), synced) == 0 {
		execute(t, ctx, old, "select pg_log_standby_snapshot()",
			"select pg_replication_slot_advance('s', pg_current_wal_lsn())")
	}
	must.OK(t, server.Detach(ctx))
	execute(t, ctx, old, "insert into t values (2)")
	must.OK(t, server.Promote(ctx))
	wantCounts(t, ctx, server, "promoted", 1, 1)
	wantCounts(t, ctx, old, "stale", 2, 1)
}
