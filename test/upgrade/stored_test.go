package upgrade

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/test/upgrade/readback"
)

// storedBy are the commits that have filled every table of the relay's formats 2 and 3. For each, testdata has the dump
// COMMIT.store.sql, and in COMMIT.store.txt what that commit read from it. When a Go name changes, rename its path
// in that file, and keep the value.
var storedBy = []string{"2f246b02", "f5bddfb1"}

// TestStoredStateReadsTheSame checks that this version reads every field that an earlier one read, with the same value.
func TestStoredStateReadsTheSame(t *testing.T) {
	t.Parallel()
	for _, commit := range storedBy {
		t.Run(commit, func(t *testing.T) {
			ctx := t.Context()
			conn := testkit.Connect(t, restoreDump(t, commit+".store.sql"))
			testkit.ExecOn(t, conn, ownTransactionIDs)
			rows, _ := conn.Query(ctx, "select tablename from pg_tables where schemaname = 'walpost'")
			tables, err := pgx.CollectRows(rows, pgx.RowTo[string])
			must.OK(t, err)
			for _, table := range tables {
				var filled bool
				must.OK(t, conn.QueryRow(ctx, "select exists (select from walpost."+table+")").Scan(&filled))
				if !filled {
					t.Errorf("the dump has no row in walpost.%s", table)
				}
			}

			store := checkpoint.NewStore(conn.Config(), readback.Slot, "walpost/test")
			defer store.Close(ctx)
			_, schema, err := store.Migrate(ctx)
			must.OK(t, err)
			must.OK(t, schema.Check())

			got, err := readback.Lines(ctx, conn)
			must.OK(t, err)
			golden, err := os.ReadFile("testdata/" + commit + ".store.txt")
			must.OK(t, err)
			for want := range strings.SplitSeq(strings.TrimSpace(string(golden)), "\n") {
				if !slices.Contains(got, want) {
					path, _, _ := strings.Cut(want, " = ")
					samePath := slices.DeleteFunc(slices.Clone(got), func(line string) bool { return !strings.HasPrefix(line, path+" = ") })
					t.Errorf("got %v, want %s", samePath, want)
				}
			}
		})
	}
}

// ownTransactionIDs replaces the transaction ids and positions that walpost took from the dumped server with
// ones that every server has passed. Otherwise walpost would recognize a dump and ignore the values.
const ownTransactionIDs = `
update walpost.checkpoint set written_by = pg_current_xact_id(), published_before = '460', next_before = null, next_lsn = null, newer_before = null;
update walpost.readers set next_before = '470', next_lsn = '0/1000'`
