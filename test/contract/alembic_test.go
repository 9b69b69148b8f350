package contract

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestAlembicRecipe creates walpost's tables in a revision, as docs/python.md describes. The next
// generated revision changes only the service's own tables, although env.py has no filter.
func TestAlembicRecipe(t *testing.T) {
	tier.Long(t, tier.Clients)
	t.Parallel()
	alembic := pythonExample("Alembic").prepare(t)
	dsn := asURL(t, testkit.Postgres(t, 0).NewDB(t))
	dir := t.TempDir()
	env := append(alembic.env, "DATABASE_URL="+dsn, "PROJECT="+dir, "RELAY="+program(t, "cmd/walpost"))
	shell := func(script string) string {
		t.Helper()
		const prelude = `cd "$PROJECT"; walpost() { "$RELAY" "$@"; }; alembic() { python3 -m alembic "$@"; }; `
		p := startProcess(t, env, "bash", "-ec", prelude+script)
		p.must(0)
		return p.output()
	}
	write := func(name, text string) {
		must.OK(t, os.WriteFile(filepath.Join(dir, "migrations", name), []byte(text), 0o644))
	}
	propose := func() []string {
		text := shell("alembic revision --autogenerate --rev-id 2 -m next; cat migrations/versions/2_next.py")
		upgrade, _, _ := strings.Cut(text, "def downgrade")
		return regexp.MustCompile(`op\.\w+\([^,)]*`).FindAllString(upgrade, -1)
	}
	general := manual.Read(t, "recipes.md", "Migration tools and test databases").Blocks("")
	python := manual.Read(t, "python.md", "Alembic").Blocks("")
	environment, err := os.ReadFile("testdata/alembic/env.py")
	must.OK(t, err)

	shell("alembic init migrations")
	write("env.py", string(environment))
	write("versions/1_walpost.py", "revision = '1'\ndown_revision = None\n"+python[0])
	shell(`alembic upgrade head; walpost init --dsn "$DATABASE_URL"`)
	testkit.Exec(t, dsn, "create table obsolete (id int)")
	got := propose()
	want := []string{"op.create_table('account'", "op.drop_table('obsolete'"}
	if !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}

	conn := testkit.Connect(t, dsn)
	_, err = conn.Exec(t.Context(), "truncate outbox_events")
	if err == nil {
		t.Error("the migration's outbox allows TRUNCATE")
	}
	testkit.Exec(t, dsn, general[1], "truncate outbox_events")
}
