package tables

import (
	"fmt"
	"testing"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
)

// TestSelectedTablesWithCode uses a role like the relay's, which has no privilege on the tenants' schemas.
func TestSelectedTablesWithCode(t *testing.T) {
	t.Parallel()
	dsn, relay, tenant := testkit.Postgres(t, 0).NewDB(t), testkit.Unique("relay"), testkit.Unique("tenant")
	testkit.Exec(t, dsn, "create role "+relay+" login", "create role "+tenant)
	defer testkit.Exec(t, dsn, "drop owned by "+tenant+" cascade", "drop role "+relay+", "+tenant)
	var tables []catalog.Table
	for _, schema := range []string{"t_index", "t_named", "t_plain", "t_published", "t_trigger"} {
		tables = append(tables, catalog.Table{Schema: schema, Name: "outbox"})
		testkit.Exec(t, dsn, "create schema "+schema+" authorization "+tenant+" create table outbox (id uuid, aggregatetype text, aggregateid text, type text, payload json)")
	}
	testkit.Exec(t, dsn, "set role "+tenant+`;
		create function t_index.f() returns bool language plpgsql immutable as 'begin return true; end';
		create index on t_index.outbox (type) where t_index.f();
		create index on t_named.outbox (type) where t_index.f();
		create function t_trigger.f() returns trigger language plpgsql as 'begin return old; end';
		create trigger f before delete on t_trigger.outbox for each row execute function t_trigger.f(); reset role`,
		"create publication pub for table t_named.outbox, t_plain.outbox, t_published.outbox, t_trigger.outbox with (publish = 'insert')")

	cfg := &config.Config{Postgres: config.Postgres{Publication: "pub", Tables: []config.Table{{Schema: "t_*", Name: "outbox", Pattern: true}, {Schema: "t_named", Name: "outbox"}}}}
	at, err := pg.ParseDSN(dsn)
	must.OK(t, err)
	at.User = relay
	pg.SetOwnerCheck(at, pg.OwnerCheck{TrustsNamed: true}, cfg.Postgres.IsSelected)
	ctx := t.Context()
	conn, err := pg.Connect(ctx, at, "test")
	must.OK(t, err)
	defer func() { _ = conn.Close(ctx) }()

	set, err := describe(ctx, conn, append(tables, catalog.Table{Schema: "t_dropped", Name: "outbox"}), false)
	if got := fmt.Sprint(set.In(Refused).Names()); err != nil || got != "[t_index.outbox]" || len(set.Readable()) != 4 {
		t.Errorf("reading: refused %s, %d readable, %v", got, len(set.Readable()), err)
	}
	set, err = describe(ctx, conn, tables, true)
	if got := fmt.Sprint(set.In(Refused).Names()); err != nil || got != "[t_index.outbox t_trigger.outbox]" {
		t.Errorf("deleting: refused %s, %v", got, err)
	}
	if _, err := catalog.FindTable(ctx, conn, tables[0]); !pg.IsNotPlain(err) {
		t.Errorf("FindTable: %v", err)
	}
	matches, err := Own(cfg).Selector(true, zap.NewNop())(ctx, conn, false)
	if err != nil || !pg.IsNotPlain(matches.Err) || len(matches.Tables) != 3 {
		t.Errorf("Select: %+v, %v", matches, err)
	}

	_, err = conn.Exec(ctx, "set walpost.trust_table_owners = on")
	must.OK(t, err)
	if refused, err := Refusals(ctx, conn, tables, true); err != nil || len(refused) > 0 {
		t.Errorf("with trusted owners: refused %v, %v", refused, err)
	}
}
