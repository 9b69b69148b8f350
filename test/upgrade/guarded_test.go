package upgrade

import (
	"encoding/json"
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/runner"
	"github.com/walpost/walpost/outbox"
)

// TestStoredGuard checks that a guard in the library's format 10 keeps working, and that this version can replace and remove it.
func TestStoredGuard(t *testing.T) {
	t.Parallel()
	guard := outbox.RequireEventOptions{
		Table: "public.orders", Columns: []string{"status", "total"}, Outboxes: []string{"public.outbox_events"},
	}
	t.Run("replace", func(t *testing.T) {
		conn := migrateGuarded(t)
		wantGuardedOrders(t, conn)
		env := append(os.Environ(), "WALPOST_DSN="+conn.Config().ConnString(), "WALPOST_SINK=stdout")
		wantGuardFinding(t, env, "warn")
		_, err := runner.Command(t.Context(), today(t), env, "require-event", "orders", "--columns", "status,total")
		must.OK(t, err)
		wantGuardFinding(t, env, "pass")
		wantGuardedOrders(t, conn)
		testkit.ExecOn(t, conn, "alter table orders drop status cascade")
		wantGuardFinding(t, env, "pass")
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

// wantGuardFinding compares the severity with which "walpost check" reports the guard.
func wantGuardFinding(t *testing.T, env []string, severity string) {
	t.Helper()
	type finding struct{ Code, Subject, Severity string }
	var report struct{ Findings []finding }
	result, _ := runner.Command(t.Context(), today(t), env, "check", "-o", "json") // other checks fail without a slot
	must.OK(t, json.Unmarshal([]byte(result.Stdout), &report))
	want := finding{"require_event", "public.orders", severity}
	if !slices.Contains(report.Findings, want) {
		t.Errorf("got %v, want %v among them", report.Findings, want)
	}
}

// migrateGuarded restores a database with a guard on its orders and with bookmarks, and upgrades the library's tables.
func migrateGuarded(t *testing.T) *pgx.Conn {
	t.Helper()
	conn := testkit.Connect(t, restoreDump(t, "9ad92851.guarded.sql"))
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
