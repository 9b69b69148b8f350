package setup

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
)

// TestDumpWarning checks that an administrator's init grants the owners nothing, and that its hint permits pg_dump's reads.
func TestDumpWarning(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	conn := testkit.Connect(t, dsn)
	cfg, err := pg.ParseDSN(dsn)
	must.OK(t, err)
	opt := Desired{Slot: testkit.Unique("dump"), Publication: "p", Tables: []catalog.Table{{Schema: "public", Name: "box"}}, CreateTables: true, Checkpoint: true}
	_, err = Install(t.Context(), cfg, opt)
	must.OK(t, err)
	var readAll string
	must.OK(t, conn.QueryRow(t.Context(), `select string_agg(format('select from %s', oid::regclass), '; ')
		from pg_class where relnamespace = 'walpost'::regnamespace and relkind in ('r', 'S')`).Scan(&readAll))

	for _, object := range []string{"database " + pg.QuoteIdent(cfg.Database), "table box"} {
		role := pg.QuoteIdent("Shop; " + testkit.Unique("owner"))
		testkit.ExecOn(t, conn, "create role "+role+"; alter "+object+" owner to "+role)
		dump := "set local role " + role + "; " + readAll
		_, warnings := review(t, conn, opt, Unchanged)
		if _, err := conn.Exec(t.Context(), dump); err == nil || len(warnings) != 1 {
			t.Fatalf("the owner of %s: error %v, warnings %v", object, err, warnings)
		}
		_, grant, _ := strings.Cut(warnings[0].Hint(), ": ")
		testkit.ExecOn(t, conn, grant+"; "+dump)
		if _, warnings := review(t, conn, opt, Unchanged); warnings != nil {
			t.Errorf("after %s: %v", grant, warnings)
		}
	}
}
