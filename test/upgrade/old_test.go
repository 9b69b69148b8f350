package upgrade

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// build builds the release's walpost and testdata/app from git, once for each folder.
func (old release) build(t *testing.T, folder string) (walpost, app string) {
	t.Helper()
	source := filepath.Join(folder, old.commit)
	walpost, app = filepath.Join(source, "bin", "walpost"), filepath.Join(source, "bin", "app")
	if _, err := os.Stat(app); err == nil {
		return walpost, app
	}
	must.OK(t, os.CopyFS(filepath.Join(source, "cmd", "app"), os.DirFS("testdata/app")))
	old.extract(t, source)
	runIn(t, source, "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-w", "-o", "bin/", "./cmd/walpost", "./cmd/app")
	return walpost, app
}

// versionChange has the binaries that run one after the other.
type versionChange struct{ first, second string }

// versionChanges returns the upgrade from each release and the rollback to it, by the name of a subtest.
func versionChanges(t *testing.T, olds ...release) map[string]versionChange {
	t.Helper()
	changes := map[string]versionChange{}
	for _, old := range olds {
		walpost, _ := old.build(t, t.TempDir())
		changes[old.commit+"/upgrade"] = versionChange{walpost, today(t)}
		changes[old.commit+"/rollback"] = versionChange{today(t), walpost}
	}
	return changes
}

// extract writes the release's files from git into a folder.
func (old release) extract(t *testing.T, source string) {
	t.Helper()
	must.OK(t, testkit.ExtractCommit(testkit.Context(t), source, old.commit))
}

func runIn(t *testing.T, dir string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(testkit.Context(t), args[0], args[1:]...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%q: %v\n%s", args, err, out)
	}
}

// printedGrant finds the grants that older releases print as comments, without those that the owner cannot run.
var printedGrant = regexp.MustCompile(`(?m)^--   (grant .* on (?:schema |sequence )?(?:walpost|"public").* to )walpost_relay;$`)

// runOld installs a release as its manual says, uses it, and kills its relay with a backlog.
func (s *site) runOld(old release, walpost, app string) {
	s.must(walpost, s.owner, "init", "--create-table")
	if old.grants {
		s.must(walpost, s.owner, "init", "--grant-relay", s.name+"_relay")
	}
	s.must(app, "", s.owner, "migrate")
	grants := []string{s.fill(`create table effects (id bigint generated always as identity, n integer not null);
		grant select, insert, update, delete on all tables in schema public to {name}_app;
		revoke select, update, delete on outbox_events from {name}_app`)}
	for _, found := range printedGrant.FindAllStringSubmatch(s.must(walpost, s.owner, "init", "--create-table", "--print"), -1) {
		grants = append(grants, found[1]+s.name+"_relay")
	}
	testkit.Exec(s.t, s.owner, grants...)

	write := func(from, to int) { s.must(app, "", s.app, "write", strconv.Itoa(from), strconv.Itoa(to)) }
	r := s.start(walpost)
	write(1, checkpointed)
	s.killInFlight(r, checkpointed+1, published, write)
	write(published+1, written)
	s.must(app, "", s.app, "consume", strconv.Itoa(consumed))
}
