package tablescan

import (
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// TestRowsOlderThanAnEpoch checks rows whose transaction ids the server is about to reuse.
func TestRowsOlderThanAnEpoch(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	srv := slottest.StartServer(t, 0, nil)
	dsn := srv.DSN("postgres")
	slottest.Exec(t, slottest.Connect(t, dsn), "alter database template0 allow_connections true", "create table out (id text)")
	for _, step := range []struct {
		transactions uint64
		row          string
	}{
		{5_000_000, "first"}, {60_000_000, "second"}, {1_500_000_000, "third"}, {1_500_000_000, "fourth"},
		{1<<32 - 3_060_001_000, "fifth"}, // about 1,000 ids before that of the first row
	} {
		must.OK(t, srv.PassTransactions(t.Context(), step.transactions))
		slottest.Exec(t, slottest.Connect(t, dsn), "insert into out values ('"+step.row+"')")
	}
	conn := slottest.Connect(t, dsn)
	since := slottest.Value[string](t, conn, "select pg_current_xact_id()::text")
	slottest.Exec(t, conn, "insert into out values ('new')")
	future := slottest.Value[string](t, conn, "select (pg_current_xact_id()::text::bigint + 70000000)::text")
	all := strings.Fields("first second third fourth fifth new")

	for xid, older := range map[string]int{since: 5, future: 6} {
		s, err := snapshotOf(t, dsn, func(o *SnapshotOptions) { o.WrittenSince = xid }, "out")
		must.OK(t, err)
		if got := s.rows(t, 0); !slices.Equal(got, all[older:]) {
			t.Errorf("a backfill from %s reads %v, want %v", xid, got, all[older:])
		}
		s.Close(t.Context())
		c, err := cursorOf(t, slottest.Connect(t, dsn), "out", Selection{WrittenBefore: xid})
		must.OK(t, err)
		if got := c.ids(t, 10); !slices.Equal(got, all[:older]) {
			t.Errorf("a replay up to %s reads %v, want %v", xid, got, all[:older])
		}
	}
}

// TestOwnWritesAreNew checks the only visible rows whose ids follow the reader's snapshot.
func TestOwnWritesAreNew(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, testkit.Majors(t)[0]).NewDB(t)
	conn := slottest.Connect(t, dsn)
	slottest.Exec(t, conn, "create table out (id text)", "insert into out values ('old')", "begin isolation level repeatable read")
	since := slottest.Value[string](t, conn, "select pg_snapshot_xmax(pg_current_snapshot())::text")
	slottest.Exec(t, slottest.Connect(t, dsn), "insert into out values ('invisible')")
	slottest.Exec(t, conn, "insert into out values ('own')", "savepoint s", "insert into out values ('nested')")
	got := slottest.Value[string](t, conn, "select string_agg(id, ' ' order by "+byTransaction+") from out where "+pg.WrittenAfter(since))
	if got != "own nested" {
		t.Errorf("new rows: %q, want own and nested", got)
	}
}
