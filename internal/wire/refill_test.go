package wire

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot"
)

// TestI9TruncatedBesideARewrittenTable: one table was written anew, and has its rows from before the gap. That proves nothing of
// another one, which was truncated. Whether a table has new rows is known also where it is not configured.
func TestI9TruncatedBesideARewrittenTable(t *testing.T) {
	t.Parallel()
	for truncate, want := range map[string]slot.Narrowed{"select": slot.ByNumber, "truncate b": slot.ByID} {
		dsn := testkit.Postgres(t, 0).NewDB(t)
		conn := testkit.Connect(t, dsn)
		testkit.Exec(t, dsn, "create table a (seq bigint generated always as identity, n int, body text)", "create table b (like a including all)", "create table old as select 1 as n",
			"insert into a (n) select generate_series(1, 5)", "insert into b (n) select generate_series(1, 5)")
		var since string
		must.OK(t, conn.QueryRow(t.Context(), "select pg_snapshot_xmax(pg_current_snapshot())::text").Scan(&since))
		testkit.Exec(t, dsn, "insert into a (n) values (6)", "insert into b (n) values (6)", "alter table a alter column n type bigint", truncate, "insert into b (n) values (7)")
		at, err := pgx.ParseConfig(dsn)
		must.OK(t, err)
		m := missing{cfg: &config.Config{}, all: make(map[uint32]bool)}
		for _, name := range []string{"a", "b"} {
			def, err := slot.FindTable(t.Context(), conn, slot.Table{Schema: "public", Name: name})
			must.OK(t, err)
			m.tables = append(m.tables, def)
		}
		m.Snapshot, err = slot.OpenSnapshot(t.Context(), slot.SnapshotOptions{Config: at, Application: "walpost/test", Slot: "s", Existing: true, Tables: m.tables, WrittenSince: since})
		must.OK(t, err)
		defer m.Close(context.WithoutCancel(t.Context()))
		kept, err := m.Kept(t.Context(), nil, false, nil)
		must.OK(t, err)
		for entry, want := range map[string]bool{fmt.Sprintf("%d public.renamed", m.tables[0].OID): true, "0 public.b": true, "0 public.c": false, "1 public.b": false, "0 public.old": false} {
			oid, name, _ := strings.Cut(entry, " ")
			if written, known, err := m.Written(t.Context(), oid, name, true); err != nil || !known || written != want {
				t.Errorf("%s has new rows: %t, %t, %v", entry, written, known, err)
			}
		}
		known, unknown, err := m.Narrow(t.Context(), slot.Narrowing{Rows: []string{`{"table": "public.a", "column": "seq", "number": 5}`}})
		must.OK(t, err)
		if known != want || len(unknown) > 0 || kept.Emptied != (want == slot.ByID) {
			t.Errorf("%s: known %d, want %d; unknown %q; %+v", truncate, known, want, unknown, kept)
		}
	}
}
