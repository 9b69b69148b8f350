package contract

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestGoLibraries runs the tests of docs/examples/orm: GORM, Bun, ent, sqlx and sqlc.
func TestGoLibraries(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	testGoExample(t, "docs/examples/orm", "-skip="+goIdioms, "./ent")
}

// TestGoMigrationTools runs the tests of docs/examples/migrations: goose and golang-migrate.
func TestGoMigrationTools(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	testGoExample(t, "docs/examples/migrations", "-run=.")
}

// TestSqlcOutputIsCurrent regenerates docs/examples/orm/queries, and compares it with the committed files.
func TestSqlcOutputIsCurrent(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	const version = "v1.31.1"
	cache, err := fetch.Open(proc.Self(), t.Logf)
	must.OK(t, err)
	home, err := cache.Once(testkit.Context(t), "sqlc-"+version, func(dir string) error {
		install := example{env: []string{"GOBIN={home}", "GOWORK=off", "CGO_CFLAGS=-O0"}}
		return install.runInstall(testkit.Context(t), dir, []string{"go", "install", "github.com/sqlc-dev/sqlc/cmd/sqlc@" + version})
	})
	must.OK(t, err)
	dir := t.TempDir()
	must.OK(t, copyExample(filepath.Join(root, "docs/examples/orm"), dir))
	startProcess(t, nil, filepath.Join(home, "sqlc"), "diff", "--file", filepath.Join(dir, "sqlc.yaml")).must(0)
}

// testGoExample runs the tests that a flag selects in a copy of a module, after generating the given packages.
// Such modules are outside the workspace, so that their dependencies raise no version in the others.
func testGoExample(t *testing.T, module, selection string, generated ...string) {
	dsn := asURL(t, testkit.Postgres(t, 0).NewDB(t))
	library, err := filepath.Abs(filepath.Join(root, "outbox"))
	must.OK(t, err)
	dir := t.TempDir()
	must.OK(t, copyExample(filepath.Join(root, module), dir))
	for _, args := range [][]string{
		{"mod", "edit", "-replace", "github.com/walpost/walpost/outbox=" + library},
		append([]string{"generate"}, generated...),
		{"test", "-count=1", "-vet=off", selection, "."},
	} {
		cmd := exec.CommandContext(testkit.Context(t), "go", args...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "GOWORK=off", "DATABASE_URL="+dsn)
		if out, err := cmd.CombinedOutput(); err != nil || bytes.Contains(out, []byte("no tests to run")) {
			t.Fatalf("go %v: %v\n%s", args, err, out)
		}
	}
}
