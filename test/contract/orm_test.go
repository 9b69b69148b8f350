package contract

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestGoLibraries runs the tests of docs/examples/orm: GORM, Bun, ent and sqlx. That module is outside the
// workspace, so that its dependencies raise no version in the others. ent generates its client in a copy.
func TestGoLibraries(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	dsn := asURL(t, testkit.Postgres(t, 0).NewDB(t))
	library, err := filepath.Abs(filepath.Join(root, "outbox"))
	must.OK(t, err)
	dir := t.TempDir()
	must.OK(t, copyExample(filepath.Join(root, "docs/examples/orm"), dir))
	for _, args := range [][]string{
		{"mod", "edit", "-replace", "github.com/walpost/walpost/outbox=" + library},
		{"generate", "./ent"},
		{"test", "-count=1", "-vet=off", "."},
	} {
		cmd := exec.CommandContext(testkit.Context(t), "go", args...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "GOWORK=off", "DATABASE_URL="+dsn)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("go %v: %v\n%s", args, err, out)
		}
	}
}
