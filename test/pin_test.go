package test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/mod/modfile"

	"github.com/walpost/walpost/internal/testkit/must"
)

// committer lets git commit on a machine that has no identity configured.
var committer = []string{"GIT_AUTHOR_NAME=test", "GIT_AUTHOR_EMAIL=test@localhost", "GIT_COMMITTER_NAME=test", "GIT_COMMITTER_EMAIL=test@localhost"}

// checkPins runs ".ci/pin --check" in a repository, and returns its message if it fails.
func checkPins(t *testing.T, repo string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), ".ci/pin", "--check")
	cmd.Dir = repo
	if out, err := cmd.CombinedOutput(); err != nil {
		return string(out) + err.Error()
	}
	return ""
}

// TestPinsAreCurrent checks that "go install" and "go get" of HEAD get the library of HEAD.
// Without the history that cannot be checked; TestReleaseInstalls fails there instead of skipping.
func TestPinsAreCurrent(t *testing.T) {
	t.Parallel()
	if _, err := os.Stat("../.git"); os.IsNotExist(err) {
		t.Skip("not a git checkout: there are no commits to compare")
	}
	if strings.TrimSpace(runIn(t, "..", nil, "git", "rev-parse", "--is-shallow-repository")) == "true" {
		t.Skip("a shallow clone lacks the pinned commits: run git fetch --unshallow")
	}
	if problem := checkPins(t, ".."); problem != "" {
		t.Error(problem)
	}
}

// TestPinCheck shows which changes make a pin stale.
func TestPinCheck(t *testing.T) {
	t.Parallel()
	script, err := filepath.Abs("../.ci/pin")
	must.OK(t, err)
	_, err = os.Stat(script) // the test cache has to see the script
	must.OK(t, err)
	const setup = `
		commit() { git add -A; git commit -qm change; }
		pin() { printf 'require (\n\tgithub.com/walpost/walpost/outbox v0.0.0-20260102030405-%.12s\n)\n' "$1" > "$2"; commit; }
		git init -q; mkdir -p .ci outbox/sql outbox/testdata outbox/nested; cp "$0" .ci
		touch go.mod outbox/go.mod outbox/nested/go.mod outbox/sql/table.sql; commit
		pin $(git rev-parse HEAD) go.mod
	`
	for name, test := range map[string]struct{ change, want string }{
		"uncommitted SQL":  {"echo x > outbox/sql/table.sql", ""},
		"tests":            {"touch outbox/a_test.go outbox/testdata/a; commit", ""},
		"nested module":    {"touch outbox/nested/a.go; commit", ""},
		"committed SQL":    {"echo x > outbox/sql/table.sql; commit", "run .ci/pin"},
		"not an ancestor":  {"pin $(git commit-tree -m other HEAD^{tree}) go.mod", "run .ci/pin"},
		"unknown commit":   {"pin 0123456789ab outbox/nested/go.mod", "run .ci/pin"},
		"replace in a mod": {"echo 'replace a => ./a' >> go.mod; commit", "replace directive"},
	} {
		t.Run(name, func(t *testing.T) {
			repo := t.TempDir()
			runIn(t, repo, committer, "bash", "-ec", setup+test.change, script)
			if got := checkPins(t, repo); (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
				t.Errorf("got %q, want %q", got, test.want)
			}
		})
	}
}

// releasedModules are the directories of the modules that a release tags.
var releasedModules = []string{".", "outbox", "outbox/outboxkafka", "outbox/outboxotel", "outbox/outboxprom"}

func TestDirectRequirementsAreInOneBlock(t *testing.T) {
	t.Parallel()
	checkRequireBlocks(t, "..")
}

// checkRequireBlocks checks that each go.mod has a block of direct requirements, and then one of indirect ones.
func checkRequireBlocks(t *testing.T, repo string) {
	t.Helper()
	for _, module := range releasedModules {
		name := filepath.Join(repo, module, "go.mod")
		data, err := os.ReadFile(name)
		must.OK(t, err)
		file, err := modfile.Parse(name, data, nil)
		must.OK(t, err)
		for _, r := range file.Require {
			if first := strings.Count(string(data[:r.Syntax.End.Byte]), "\nrequire ") == 1; first == r.Indirect {
				t.Errorf("%s has %s in the wrong block: run .ci/pin", name, r.Mod.Path)
			}
		}
	}
}
