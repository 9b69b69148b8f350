package upgrade

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// baselineWalpost builds the baseline's binary, and returns its path.
func baselineWalpost(t *testing.T) string {
	t.Helper()
	return buildIn(t, extractBaseline(t), "walpost")
}

// baselineProgram builds the program in testdata/NAME against the baseline's library, and returns its path.
func baselineProgram(t *testing.T, name string) string {
	t.Helper()
	source := extractBaseline(t)
	must.OK(t, os.CopyFS(filepath.Join(source, "cmd", name), os.DirFS("testdata/"+name)))
	return buildIn(t, source, name)
}

func extractBaseline(t *testing.T) (source string) {
	t.Helper()
	source = filepath.Join(t.TempDir(), "baseline")
	must.OK(t, testkit.ExtractCommit(testkit.Context(t), source, testkit.BaselineCommit))
	return source
}

// buildIn builds cmd/NAME of a source tree, and returns the program's path.
func buildIn(t *testing.T, source, name string) string {
	t.Helper()
	program := filepath.Join(source, "bin", name)
	build := exec.CommandContext(testkit.Context(t),
		"go", "-C", source, "build", "-trimpath", "-buildvcs=false", "-ldflags=-w", "-o", program, "./cmd/"+name)
	out, err := build.CombinedOutput()
	if err != nil {
		t.Fatalf("build the baseline's %s: %v\n%s", name, err, out)
	}
	return program
}

// versionChange has the binaries that run one after the other.
type versionChange struct{ first, second string }

// versionChanges returns the upgrade from the baseline, by the name of a subtest.
func versionChanges(t *testing.T) map[string]versionChange {
	t.Helper()
	baseline := baselineWalpost(t)
	return map[string]versionChange{
		"upgrade": {baseline, today(t)},
	}
}

// runBaseline installs the baseline as its manual says, uses it, and kills its relay with a backlog.
func (s *site) runBaseline(walpost, app string) {
	s.must(walpost, s.owner, "init", "--create-table", "--grant-relay", s.name+"_relay")
	s.must(app, "", s.owner, "migrate")
	testkit.Exec(s.t, s.owner, s.fill(`create table effects (id bigint generated always as identity, n integer not null);
		grant select, insert, update, delete on all tables in schema public to {name}_app;
		revoke select, update, delete on outbox_events from {name}_app`))

	write := func(from, to int) { s.must(app, "", s.app, "write", strconv.Itoa(from), strconv.Itoa(to)) }
	r := s.start(walpost)
	write(1, checkpointed)
	s.killInFlight(r, checkpointed+1, published, write)
	write(published+1, written)
	s.must(app, "", s.app, "consume", strconv.Itoa(consumed))
}

// awaitStopped waits until a relay that was killed has lost its sessions and leases, which prevent the migration.
func (s *site) awaitStopped() {
	s.t.Helper()
	testkit.Await(s.t, "the relay's sessions and leases to end", func() bool {
		return s.holds("count(*) = 0 from pg_stat_activity where datname = current_database() and application_name like 'walpost/%'") &&
			(s.holds("to_regclass('walpost.poll_cursor') is null") || s.holds("count(*) = 0 from walpost.poll_cursor where "+checkpoint.Leased))
	})
}
