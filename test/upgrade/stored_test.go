package upgrade

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/test/upgrade/readback"
)

// storedBy are the releases that have filled every table with testdata/store. For each, testdata has the
// dump COMMIT.store.sql, and in COMMIT.store.txt what that release reads from it.
var storedBy = []release{{commit: "2f246b02"}, {commit: "9ad92851"}, {commit: "e6d78eb4"}, {commit: "443e8586"}, lastRelease}

// TestStoredStateReadsTheSame checks that this version reads every field that an earlier one read, with the same value.
func TestStoredStateReadsTheSame(t *testing.T) {
	t.Parallel()
	for _, old := range storedBy {
		t.Run(old.commit, func(t *testing.T) {
			ctx, files := t.Context(), "testdata/"+old.commit+".store"
			if *update {
				old.writeStoredState(t, files)
			}
			conn := testkit.Connect(t, restoreStoredState(t, files))
			rows, _ := conn.Query(ctx, "select tablename from pg_tables where schemaname = 'walpost'")
			tables, err := pgx.CollectRows(rows, pgx.RowTo[string])
			must.OK(t, err)
			for _, table := range tables {
				var filled bool
				must.OK(t, conn.QueryRow(ctx, "select exists (select from walpost."+table+")").Scan(&filled))
				if !filled {
					t.Errorf("testdata/store left walpost.%s empty", table)
				}
			}

			store := checkpoint.NewStore(conn.Config(), readback.Slot, "walpost/test")
			defer store.Close(ctx)
			_, schema, err := store.Migrate(ctx)
			must.OK(t, err)
			must.OK(t, schema.Check())

			got, err := readback.Lines(ctx, conn)
			must.OK(t, err)
			golden, err := os.ReadFile(files + ".txt")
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

// restoreStoredState loads a dump into a new database, and returns its DSN.
func restoreStoredState(t *testing.T, files string) string {
	t.Helper()
	dump, err := os.ReadFile(files + ".sql")
	must.OK(t, err)
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, string(dump), ownTransactionIDs)
	return dsn
}

// writeStoredState builds testdata/store against the release, and writes the dump and what the release reads from it.
func (old release) writeStoredState(t *testing.T, files string) {
	t.Helper()
	source := filepath.Join(t.TempDir(), old.commit)
	old.extract(t, source)
	for to, from := range map[string]string{"cmd/store": "testdata/store", "test/upgrade/readback": "readback"} {
		must.OK(t, os.RemoveAll(filepath.Join(source, to)))
		must.OK(t, os.CopyFS(filepath.Join(source, to), os.DirFS(from)))
	}
	runIn(t, source, "go", "build", "-buildvcs=false", "-ldflags=-w", "-o", "bin/", "./cmd/store")
	store := filepath.Join(source, "bin", "store")
	dsn := testkit.Postgres(t, 0).NewDB(t)
	outputOf(t, store, dsn, "write")
	writeDump(t, files+".sql", "--schema", "walpost", dsn)
	must.OK(t, os.WriteFile(files+".txt", outputOf(t, store, restoreStoredState(t, files), "read"), 0o644))
}
