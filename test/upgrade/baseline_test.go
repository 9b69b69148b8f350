package upgrade

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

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

// versionChanges returns the upgrade from the baseline and the rollback to it, by the name of a subtest.
func versionChanges(t *testing.T) map[string]versionChange {
	t.Helper()
	baseline := baselineWalpost(t)
	return map[string]versionChange{
		"upgrade":  {baseline, today(t)},
		"rollback": {today(t), baseline},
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
