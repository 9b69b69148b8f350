package recipes

import (
	"testing"

	"github.com/google/uuid"

	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestContractInSQL writes and consumes an event with the statements of the contract, as a role that owns nothing.
func TestContractInSQL(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	s := newShop(t, options{})
	const billingRole role = "billing"
	wantRows := func(want string, as role, sql string) {
		t.Helper()
		if got := s.psql(as, sql); got != want {
			t.Errorf("%s\ngot %q, want %q", sql, got, want)
		}
	}

	t.Log("the writer")
	commands := manual.Read(t, "recipes.md", "Repeated commands")
	s.psql(ownerRole, commands.Line("create table")+`
		create table account as select '7' as id, 0 as balance, 0 as version;
		grant select, insert, update on account, commands to shop_app`)
	recordCommand := manual.Fill(t, commands.Line("insert"), "$1", "'request'", ";", " returning id")
	wantRows("request", writerRole, recordCommand)
	wantRows("", writerRole, recordCommand)

	id := uuid.Must(uuid.NewV7()).String()
	write := manual.Fill(t, manual.Read(t, "contract.md", "The writer").Block("begin;"),
		"returning version;", `returning version \gset`, "$version", ":version",
		"$1", "'7'", "$2", "'"+id+"'", "$3", "'{}'", "'account'", "'order'")
	s.psql(writerRole, write)
	s.awaitEffectOf(id)

	repeat := manual.Fill(t, write, "now());", "now()) "+commands.Inline("on conflict")+";", "commit;", `\echo :ROW_COUNT`)
	s.wantRefused(insufficientPrivilege, writerRole, repeat)
	s.psql(ownerRole, commands.Inline("grant select"))
	wantRows("0", writerRole, repeat)

	t.Log("the consumer")
	page := manual.Read(t, "contract.md", "The consumer")
	s.psql(adminRole, `
		create role billing login;
		alter role billing set search_path = inbox;
		create schema inbox authorization shop_owner;
		grant usage on schema inbox to billing`)
	install := s.sh(ownerRole, page.Inline("--consumer-only"))
	grants := manual.Read(t, "reference/consumer-sql.md", "Privileges").Block("grant")
	s.psql(ownerRole, "set search_path = inbox;\n"+install+grants)
	wantRows("", billingRole, `
		select relname from pg_class
		 where relnamespace = 'inbox'::regnamespace and relkind in ('r', 'v') and not has_table_privilege(oid, 'select')`)
	receive := manual.Fill(t, page.Block("receive_record"),
		"topic, partition, offset, key, value", "'order', 0, 0, '7', ''",
		"header_names, header_values, record_time", "'{id,aggregate_version}', '{"+id+",1}', now()")
	row := "|" + id + `||1|order|7|1|\x`
	wantRows("apply"+row, billingRole, receive)
	s.psql(ownerRole, "set search_path = inbox;\n"+install) // as after an upgrade
	wantRows("duplicate"+row, billingRole, receive)

	t.Log("the sweep")
	for _, sweep := range []string{
		manual.Read(t, "contract.md", "Upkeep").Inline("call sweep_consumer"),
		"set search_path = public;" + manual.Read(t, "reference/consumer-sql.md", "Sweeping from a scheduler").Block("call"),
	} {
		s.psql(billingRole, `insert into processed_events values ('billing', gen_random_uuid(), now() - interval '31 days')`)
		s.psql(billingRole, sweep)
		wantRows(id, billingRole, `select event_id from processed_events`)
	}
	s.finish(outcome{})
}
