package setup

import (
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/outbox"
)

func TestConsumerScriptBesideForeignProcessedEvents(t *testing.T) {
	t.Parallel()
	script, err := ConsumerScript("")
	must.OK(t, err)
	dsn := testkit.Postgres(t, 0).NewDB(t)
	conn := testkit.Connect(t, dsn)
	testkit.ExecOn(t, conn, "create table processed_events (consumer text, event_id uuid, processed_at timestamptz)")
	_, err = conn.Exec(t.Context(), script)
	if pg.SQLState(err) != "42P07" {
		t.Fatalf("got %v, want duplicate_table", err)
	}
	testkit.ExecOn(t, conn, "rollback")

	const receive = "select receive_record('billing', 't', 0, 0, 'a', '', '{id}', '{1}', now(), any_id => true)"
	testkit.Exec(t, dsn, "create schema inbox; set search_path = inbox", script, "set search_path = inbox, public", receive)
	testkit.Exec(t, dsn, "alter table processed_events rename to old_processed_events", script, script, receive)
}

// TestConsumerScriptBesideARunningConsumer runs the script between a consumer's locks on its bookmark and on the parked events.
func TestConsumerScriptBesideARunningConsumer(t *testing.T) {
	t.Parallel()
	script, err := ConsumerScript("")
	must.OK(t, err)
	dsn := testkit.Postgres(t, 0).NewDB(t)
	migration := testkit.Connect(t, dsn)
	testkit.ExecOn(t, migration, script)
	consumer := testkit.Connect(t, dsn)
	testkit.ExecOn(t, consumer, "begin; select open_partition('billing', 'billing', 't', 0, null, null, 0)")
	done := make(chan error, 1)
	go func() {
		_, err := migration.Exec(t.Context(), script)
		done <- err
	}()
	testkit.Await(t, "the script to wait", func() (waits bool) {
		must.OK(t, consumer.QueryRow(t.Context(), "select pg_blocking_pids($1) <> '{}'", migration.PgConn().PID()).Scan(&waits))
		return waits
	})
	_, err = consumer.Exec(t.Context(), "select receive_next('billing', 0, 't', 0, 0, 'a', '', '{id}', '{1}', now(), any_id => true); commit")
	must.OK(t, errors.Join(err, <-done))
}

// TestConsumerTablesUnderDefaultPrivileges covers the printed script, the library, and the manual's statement for other tables.
func TestConsumerTablesUnderDefaultPrivileges(t *testing.T) {
	t.Parallel()
	script, err := ConsumerScript("")
	must.OK(t, err)
	onServers(t, nil, func(t *testing.T, s setup) {
		conn, err := pgx.ConnectConfig(t.Context(), s.config(t, "postgres", pgserver.Superuser))
		must.OK(t, err)
		defer func() { _ = conn.Close(t.Context()) }()
		testkit.ExecOn(t, conn, `create role anon; create role authenticated; create role billing; create role owner;
			grant create on database postgres to owner; set role owner;
			alter default privileges grant all on tables to anon, authenticated, billing, public;
			alter default privileges grant all on sequences to anon, billing;
			create schema "In box"; set search_path = "In box"; create table orders ()`)
		wantOpenAfter := func(sql, want string) {
			t.Helper()
			testkit.ExecOn(t, conn, sql)
			var open string
			var kept bool
			must.OK(t, conn.QueryRow(t.Context(), `
				select string_agg(distinct relname, ' ') filter (where has_table_privilege(client, oid, 'select, insert, update')),
				       bool_and(has_table_privilege('billing', oid, 'select'))
				  from pg_class, unnest('{anon,authenticated}'::name[]) client
				 where relnamespace = quote_ident(current_schema())::regnamespace and relkind in ('r', 'p', 'v', 'S')`).Scan(&open, &kept))
			if open != want || !kept {
				t.Errorf("open: %q, want %q; the consumer has kept its privileges: %t", open, want, kept)
			}
		}
		wantOpenAfter(script, "orders")
		testkit.ExecOn(t, conn, "grant select on consumer_health to authenticated; drop view consumer_failures")
		wantOpenAfter(script, "consumer_health orders")
		revoke := manual.Read(t, "managed-services.md", "Supabase").Block("revoke")
		wantOpenAfter(revoke, "orders")

		testkit.ExecOn(t, conn, "create schema migrated; set search_path = migrated; create table orders ()")
		_, err = outbox.Migrate(t.Context(), conn, outbox.MigrateOptions{})
		must.OK(t, err)
		wantOpenAfter("grant all on outbox_events, parked_events_seq_seq to anon", "orders outbox_events parked_events_seq_seq")
		wantOpenAfter(revoke, "orders")
		testkit.ExecOn(t, conn, `drop table outbox_events; create table outbox_events (n int) partition by range (n);
			create table rest partition of outbox_events default`)
		wantOpenAfter(revoke, "orders")
	})
}
