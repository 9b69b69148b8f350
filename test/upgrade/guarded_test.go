package upgrade

import (
	"errors"
	"testing"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox"
)

// TestStoredGuard checks that the last release's guard keeps working, and that this version can replace and remove it.
func TestStoredGuard(t *testing.T) {
	t.Parallel()
	guard := outbox.RequireEventOptions{
		Table: "public.orders", Columns: []string{"status", "total"}, Outboxes: []string{"public.outbox_events"},
	}
	t.Run("replace", func(t *testing.T) {
		conn := migrateGuarded(t)
		wantGuardedOrders(t, conn)
		requireEvent(t, conn, guard)
		wantGuardedOrders(t, conn)
	})
	t.Run("remove", func(t *testing.T) {
		conn := migrateGuarded(t)
		removal := guard
		removal.Remove = true
		requireEvent(t, conn, removal)
		for _, change := range guardedChanges {
			testkit.ExecOn(t, conn, change)
		}
	})
}

// migrateGuarded restores the database of testdata/guarded, and upgrades the library's tables.
func migrateGuarded(t *testing.T) *pgx.Conn {
	t.Helper()
	conn := testkit.Connect(t, lastRelease.restoreFixture(t, "guarded"))
	_, err := outbox.Migrate(t.Context(), conn, outbox.MigrateOptions{})
	must.OK(t, err)
	return conn
}

func requireEvent(t *testing.T, conn *pgx.Conn, guard outbox.RequireEventOptions) {
	t.Helper()
	statements, err := outbox.RequireEventStatements(guard)
	must.OK(t, err)
	for _, statement := range statements {
		testkit.ExecOn(t, conn, statement)
	}
}

// guardedChanges are the kinds of change that need an event. They can be repeated in this order.
var guardedChanges = []string{
	"insert into orders values (2, 'placed', 5, '')",
	"update orders set status = status || '!'",
	"update orders set total = total + 1",
	"delete from orders where id = 2",
}

func wantGuardedOrders(t *testing.T, conn *pgx.Conn) {
	t.Helper()
	testkit.ExecOn(t, conn, "update orders set note = note || '!'")
	for _, change := range guardedChanges {
		_, err := conn.Exec(t.Context(), change)
		refusal, refused := errors.AsType[*pgconn.PgError](err)
		if !refused || refusal.Code != pgerrcode.IntegrityConstraintViolation {
			t.Fatalf("%q without an event: %v, want SQLSTATE 23000", change, err)
		}
		testkit.ExecOn(t, conn, change+`;
			insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
			values (gen_random_uuid(), 'order', '1', 'Changed', '{}', now())`)
	}
}
