package upgrade

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/runner"
)

// restoreFixture loads testdata/COMMIT.NAME.sql into a new database, and returns its DSN.
// With -update, the release first writes that file.
func (old release) restoreFixture(t *testing.T, name string) string {
	t.Helper()
	file := "testdata/" + old.commit + "." + name + ".sql"
	if *update {
		filled := testkit.Postgres(t, 0).NewDB(t)
		outputOf(t, old.buildFixture(t, name), filled)
		writeDump(t, file, filled)
	}
	dump, err := os.ReadFile(file)
	must.OK(t, err)
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, string(dump))
	return dsn
}

// buildFixture copies testdata/NAME into the release's source, and builds its cmd/NAME.
func (old release) buildFixture(t *testing.T, name string) (program string) {
	t.Helper()
	source := filepath.Join(t.TempDir(), old.commit)
	old.extract(t, source)
	must.OK(t, os.CopyFS(source, os.DirFS("testdata/"+name)))
	runIn(t, source, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-w", "-o", "bin/", "./cmd/"+name)
	return filepath.Join(source, "bin", name)
}

// writeDump writes the SQL statements that pg_dump prints for args to a file.
func writeDump(t *testing.T, file string, args ...string) {
	t.Helper()
	pgDump, err := testkit.Postgres(t, 0).Server.Tool(t.Context(), "pg_dump")
	must.OK(t, err)
	dump := outputOf(t, pgDump, append([]string{"--inserts", "--no-owner"}, args...)...)
	must.OK(t, os.WriteFile(file, notSQL.ReplaceAll(dump, nil), 0o644))
}

// outputOf runs a program to its end, and returns its standard output.
func outputOf(t *testing.T, program string, args ...string) []byte {
	t.Helper()
	result, err := runner.Command(testkit.Context(t), program, os.Environ(), args...)
	must.OK(t, err)
	return []byte(result.Stdout)
}
