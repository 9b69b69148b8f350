package tablescan

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/internal/slottest"
)

func TestI9Anchor(t *testing.T) {
	t.Parallel()
	const (
		plain       = "create table @ (n int, body text)"
		partitioned = plain + " partition by range (n); create table @_all partition of @ default"
		direct      = "insert into @ values (2)"
		savepoint   = "savepoint s; insert into @ values (2); release s"
	)
	all := Anchor{Older: true, Kept: true, NeverTruncated: true}
	// Row 1 is old, row 2 was published last, and row 3 is in the gap.
	tests := []struct {
		name, create, last, then string
		young                    bool // the gap's first transaction is older than all rows
		unnamed                  bool // nothing was published from the table lately
		want                     Anchor
	}{
		{name: "kept", want: all},
		{name: "savepoint", last: savepoint, want: all},
		{name: "cleaned", then: "delete from @ where n < 2", want: all},
		{name: "vacuumed", then: "vacuum full @", want: Anchor{Older: true, Kept: true}},
		{name: "anchor_deleted", then: "delete from @ where n = 2", want: Anchor{Older: true, NeverTruncated: true}},
		{name: "old_end_deleted", then: "delete from @ where n <= 2", want: Anchor{NeverTruncated: true}},
		{name: "truncated", then: "truncate @; insert into @ values (1), (2)"},
		{name: "partitioned", create: partitioned, want: all},
		{name: "partition_truncated", create: partitioned, then: "truncate @_all", want: Anchor{NeverTruncated: true}},
		{name: "no_older_rows", young: true, want: Anchor{Kept: true, NeverTruncated: true}},
		{name: "no_older_rows_deleted", young: true, then: "delete from @ where n <= 2", want: Anchor{NeverTruncated: true}},
		{name: "unnamed", unnamed: true, want: all},
		{name: "unnamed_no_older_rows", unnamed: true, young: true, want: Anchor{NeverTruncated: true}},
	}
	dsn := testkit.Postgres(t, 0).NewDB(t)
	conn := slottest.Connect(t, dsn)
	config, err := pgx.ParseConfig(dsn)
	must.OK(t, err)
	for _, tt := range tests {
		run := func(sql string) { slottest.Exec(t, conn, strings.ReplaceAll(sql, "@", tt.name)) }
		xid := func() string { return slottest.Value[string](t, conn, "select pg_current_xact_id()::text") }
		run(cmp.Or(tt.create, plain))
		since := xid()
		run("insert into @ values (1)")
		run("begin")
		recent := map[string]string{"public.another": "3", "public." + tt.name: xid()}
		run(cmp.Or(tt.last, direct) + "; commit")
		if !tt.young {
			since = xid()
		}
		if tt.unnamed {
			delete(recent, "public."+tt.name)
		}
		if tt.name == "anchor_deleted" { // else the next row could be one of the anchor's savepoints
			run(fmt.Sprintf("do $$ begin for i in 1..%d loop perform pg_current_xact_id(); commit; end loop; end $$", subtransactions))
		}
		run("insert into @ values (3)")
		run(cmp.Or(tt.then, "select"))

		def, err := catalog.FindTable(t.Context(), conn, catalog.Table{Schema: "public", Name: tt.name})
		must.OK(t, err)
		s, err := OpenSnapshot(t.Context(), SnapshotOptions{Config: config, Application: "walpost/test", Slot: "s", Existing: true, Tables: []*catalog.Definition{def}, WrittenSince: since})
		must.OK(t, err)
		got, err := s.Anchor(t.Context(), def, recent)
		s.Close(t.Context())
		if err != nil || got != tt.want {
			t.Errorf("%s: got %+v, %v; want %+v", tt.name, got, err, tt.want)
		}
	}
}

// TestSnapshotLooksUpKeysOnce repeats a lookup with a canceled context, with which a query would fail.
func TestSnapshotLooksUpKeysOnce(t *testing.T) {
	t.Parallel()
	conn := slottest.Connect(t, testkit.Postgres(t, 0).NewDB(t))
	slottest.Exec(t, conn, "create table out (id bigserial)")
	def, err := catalog.FindTable(t.Context(), conn, catalog.Table{Schema: "public", Name: "out"})
	must.OK(t, err)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for _, open := range []func(context.Context, SnapshotOptions) (*Snapshot, error){OpenSnapshot, PreviewSnapshot} {
		s, err := open(t.Context(), SnapshotOptions{Config: conn.Config(), Application: "walpost/test", Slot: "s", Existing: true, Tables: []*catalog.Definition{def}})
		must.OK(t, err)
		for i, ctx := range []context.Context{t.Context(), canceled} {
			column, err := Growing(ctx, s.conn, def)
			if err != nil || column != "id" {
				t.Errorf("lookup %d: got %q, %v", i, column, err)
			}
		}
		s.Close(t.Context())
	}
}
