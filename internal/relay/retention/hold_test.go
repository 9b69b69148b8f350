package retention

import (
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/slot/catalog"
)

func TestHoldSurvivesRenames(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for _, column := range []string{"", "tenant"} {
		ctx := t.Context()
		dsn := testkit.Postgres(t, 0).NewDB(t)
		conn := testkit.Connect(t, dsn)
		testkit.Exec(t, dsn, "create schema walpost")
		for _, statement := range checkpoint.Statements() {
			testkit.Exec(t, dsn, statement)
		}
		testkit.Exec(t, dsn, "create table a as select 'x' as tenant; create table b as table a; create table c as table a")
		tables := func(names ...string) (list []Table) {
			for _, name := range names {
				def, err := catalog.FindTable(ctx, conn, catalog.Table{Schema: "public", Name: name})
				must.OK(t, err)
				list = append(list, Table{Def: def, ID: "id", Tenant: column, OnlyTenant: name, Tenants: []string{"a", "b", "c"}})
			}
			return list
		}
		wantHeld := func(when string, list []Table, want int) {
			if got, err := CountHeld(ctx, conn, list, 1, 10); err != nil || got != want {
				t.Errorf("column %q, %s: %d rows held, want %d: %v", column, when, got, want, err)
			}
		}
		const add = "insert into walpost.hold (id, tenant_id, reason, held_by) values (1, 'a', '', '')"
		testkit.Exec(t, dsn, add)
		must.OK(t, LogHoldScope(ctx, conn, "s", tables("a", "b", "c"), 1, "a"))
		others := tables("b", "c")
		wantHeld("other tenants", others, 0)
		testkit.Exec(t, dsn, "drop table b; alter table a rename to b; create table a as table c")
		wantHeld("renamed and new", tables("a", "b"), 2)
		wantHeld("renamed during a cleanup", others, 1)
		if column == "" {
			testkit.Exec(t, dsn, "delete from walpost.hold;"+add)
			wantHeld("hold without a scope", tables("c"), 1)
		}
	}
}
