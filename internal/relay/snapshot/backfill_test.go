package snapshot

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// TestI9TruncatedBesideARewrittenTable: one table was written anew, and has its rows from before the gap. That proves nothing of
// another one, which was truncated. Whether a table has new rows is known also where it is not configured.
func TestI9TruncatedBesideARewrittenTable(t *testing.T) {
	t.Parallel()
	for truncate, want := range map[string]bool{"select": true, "truncate b": false} {
		dsn := testkit.Postgres(t, 0).NewDB(t)
		conn := testkit.Connect(t, dsn)
		testkit.Exec(t, dsn, "create table a (seq bigint generated always as identity, n int, body text)", "create table b (like a including all)", "create table old as select 1 as n",
			"insert into a (n) select generate_series(1, 5)", "insert into b (n) select generate_series(1, 5)")
		var since string
		must.OK(t, conn.QueryRow(t.Context(), "select pg_snapshot_xmax(pg_current_snapshot())::text").Scan(&since))
		testkit.Exec(t, dsn, "insert into a (n) values (6)", "insert into b (n) values (6)", "alter table a alter column n type bigint", truncate, "insert into b (n) values (7)")
		at, err := pgx.ParseConfig(dsn)
		must.OK(t, err)
		m := missing{cfg: &config.Config{}}
		for _, name := range []string{"a", "b"} {
			def, err := catalog.FindTable(t.Context(), conn, catalog.Table{Schema: "public", Name: name})
			must.OK(t, err)
			m.tables = append(m.tables, def)
		}
		m.Snapshot, err = tablescan.OpenSnapshot(t.Context(), tablescan.SnapshotOptions{Config: at, Application: "walpost/test", Slot: "s", Existing: true, Tables: m.tables, WrittenSince: since})
		must.OK(t, err)
		defer m.Close(context.WithoutCancel(t.Context()))
		b, err := m.Anchor(t.Context(), m.tables[1], nil)
		must.OK(t, err)
		for entry, want := range map[string]bool{fmt.Sprintf("%d public.renamed", m.tables[0].OID): true, "0 public.b": true, "0 public.c": false, "1 public.b": false, "0 public.old": false} {
			oid, name, _ := strings.Cut(entry, " ")
			if written, known, err := m.Written(t.Context(), oid, name, true); err != nil || !known || written != want {
				t.Errorf("%s has new rows: %t, %t, %v", entry, written, known, err)
			}
		}
		known, err := m.Narrow(t.Context(), m.tables[0], tablescan.Narrowing{Rows: map[string]stored.LastRow{"public.a": {Column: "seq", Number: 5}}})
		must.OK(t, err)
		if known != tablescan.ByNumber || b.Kept != want || b.NeverTruncated != want {
			t.Errorf("%s: a is known by %d, want by its numbers; b has %+v", truncate, known, b)
		}
	}
}

// A backfill reads renamed outbox tables too, so they count towards the size up to which it starts unasked.
func TestSmallCountsRenamedTables(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, append([]string{"create schema walpost"}, checkpoint.Statements()...)...)
	testkit.Exec(t, dsn, "create table outbox (event_id uuid primary key, aggregate_type text, aggregate_id text, event_type text, payload text)",
		"insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, tables) values ('s', '7', 1, '0/1', 'k', array['outbox'::regclass::oid || ' public.outbox'])",
		"insert into outbox select gen_random_uuid(), 'order', '1', 'x', repeat('x', 1000) from generate_series(1, 500)",
		"alter table outbox rename to outbox_old", "create table outbox (like outbox_old including all)")
	cfg := &config.Config{Topic: "<aggregate_type>"}
	cfg.Postgres.Slot, cfg.Postgres.Tables = "s", []config.Table{{Schema: "public", Name: "outbox"}}
	own := tables.Own(cfg)
	at, err := pg.ParseDSN(dsn)
	must.OK(t, err)
	r := &Reader{Config: cfg, Outbox: own, Hosts: pg.NewHosts(at, "s", "walpost/test"), Application: "walpost/test"}
	for limit, want := range map[config.Size]bool{100 << 10: false, 10 << 20: true} {
		cfg.Relay.AutoBackfillBytes = limit
		small, err := r.Backfill().Small(t.Context(), backfill.Selection{})
		if err != nil || small != want {
			t.Errorf("500 kB in a renamed table, limit %d: small is %t, %v", limit, small, err)
		}
	}
}

// TestAwaitOlderSeesTheNewestTransaction has no commit after the open transaction began, so a snapshot does not list it.
func TestAwaitOlderSeesTheNewestTransaction(t *testing.T) {
	dsn := testkit.Postgres(t, 0).NewDB(t)
	at, err := pg.ParseDSN(dsn)
	must.OK(t, err)
	source := outboxSource{Reader: &Reader{Hosts: pg.NewHosts(at, "s", "walpost/test")}}
	testkit.ExecOn(t, testkit.Connect(t, dsn), "begin; select pg_current_xact_id()")
	if _, err := source.AwaitOlder(t.Context(), "", 0); !errors.Is(err, backfill.ErrOlder) {
		t.Errorf("got %v, want %v", err, backfill.ErrOlder)
	}
}
