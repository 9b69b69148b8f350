package setup

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/outbox"
)

// The scripts of this file create tables and nothing else, and suit migration tools. Each is one DO block, so it is
// atomic without transaction control, and passes through drivers that accept only one statement.

// MigrationScript returns the SQL that creates the missing outbox tables of d.
func MigrationScript(d Desired) (string, error) {
	if _, err := Plan(d, nil); err != nil {
		return "", err
	}
	var scripts []string
	for _, t := range d.Tables {
		script, err := OutboxScript(outbox.SchemaOptions{Table: t.Quoted(), Payload: d.Payload, CheckByTrigger: d.CheckByTrigger})
		if err != nil {
			return "", err
		}
		scripts = append(scripts, script)
	}
	return strings.Join(scripts, "\n"), nil
}

const (
	findSchemaSQL = `select from pg_namespace where nspname = 'walpost'`
	findGuardSQL  = `select from pg_proc where pronamespace = 'walpost'::regnamespace and proname = 'append_only' and pronargs = 0`

	// refuseForeignOutboxSQL fails if a table lacks a column that writers fill, by the rule of outbox.Migrate.
	refuseForeignOutboxSQL = `do $walpost$ declare missing text; begin
  select string_agg(name, ', ') into missing
    from unnest('{event_id,aggregate_type,aggregate_id,aggregate_version,event_type,schema_version,payload,occurred_at,tenant_id,traceparent,tracestate,headers}'::text[]) name
   where not exists (select from pg_attribute where attrelid = %[1]s and attname = name);
  if missing is not null then
    raise duplicate_table using message = format('the table %%s exists, but has no column %%s', %[1]s, missing),
      hint = 'Rename the table, or add the columns.';
  end if;
end $walpost$`
)

// OutboxScript returns the SQL that creates the outbox o.Table, which must be quoted. If the table exists, the script
// changes nothing and needs no privilege on it.
func OutboxScript(o outbox.SchemaOptions) (string, error) {
	guard, err := outbox.Statements(outbox.SchemaOptions{Parts: outbox.Guard})
	if err != nil {
		return "", err
	}
	o.Parts = outbox.Table
	table, err := outbox.Statements(o)
	if err != nil {
		return "", err
	}
	oid := pg.QuoteLiteral(o.Table) + "::regclass"
	create := slices.Concat(
		[]string{unlessSQL(findSchemaSQL, guard[0]), checkOwnersSQL, unlessSQL(findGuardSQL, guard[1:]...)},
		table,
	)
	body := Print([]Step{
		{sql: []string{unlessSQL(findTableSQL(o.Table), create...)}},
		{sql: []string{fmt.Sprintf(refuseForeignOutboxSQL, oid)}},
	})
	const heading = "Creates walpost's outbox table, unless it exists. Then \"walpost init\" creates the publication and the slot."
	return Print([]Step{{comment: heading, sql: []string{pg.DoBlock("walpost", "begin\n"+body+"end")}}}), nil
}

// refuseForeignProcessedEventsSQL fails if processed_events is a service's own table, by the rule of outbox.Migrate.
const refuseForeignProcessedEventsSQL = `do $walpost$ begin
  if to_regclass('processed_events') is not null and (
       select count(*) < 3 or to_regclass('consumer_positions') is null from pg_attribute
        where attrelid = to_regclass('processed_events') and attname in ('consumer', 'event_id', 'processed_at')) then
    raise duplicate_table using message = 'the table processed_events exists, but was not created by walpost',
      hint = 'Rename the table, or use another schema: set a package''s option schema, or run this script with only that schema in the search_path. '
             'To carry its ids over, follow docs/reference/consumer-repairs.md before you start the consumer.';
  end if;
end $walpost$`

// keepNewerVersionSQL ends the script if the consumer's tables have the mark of the given version. A database keeps
// the marks of all its versions.
const keepNewerVersionSQL = `if exists (select from pg_proc join pg_class on relnamespace = pronamespace
            where pg_class.oid = to_regclass('processed_events') and proname = 'walpost_version_%d') then
  return;
end if`

// ConsumerScript returns the SQL that a consumer needs in its own database. It upgrades the tables of an older
// version, and leaves those of a newer one alone. A schema qualifies the names in its functions, and must be first in the search path.
func ConsumerScript(schema string) (string, error) {
	options := outbox.SchemaOptions{Parts: outbox.Consumption, Schema: schema}
	statements, err := outbox.Statements(options)
	if err != nil {
		return "", err
	}
	files, err := outbox.FS(options)
	if err != nil {
		return "", err
	}
	versions, err := fs.ReadDir(files, ".")
	if err != nil {
		return "", err
	}
	repeatable := slices.IndexFunc(statements, func(s string) bool { return strings.Contains(s, " if not exists ") })
	body := Print([]Step{
		{comment: "A newer version's functions also serve older consumers.", sql: []string{fmt.Sprintf(keepNewerVersionSQL, len(versions)+1)}},
		{comment: "While this script waits for a lock, it blocks all consumers. If it times out, run it again.", sql: []string{lockTimeoutSQL}},
		{sql: []string{refuseForeignProcessedEventsSQL}},
		{sql: []string{unlessSQL(findTableSQL("processed_events"), statements[:repeatable]...)}},
		{comment: "A running consumer locks its bookmark first, so any other order would deadlock.", sql: []string{"lock table consumer_starts"}},
		{comment: "The remaining statements also upgrade outdated objects.", sql: statements[repeatable:]},
		{comment: "A migration tool may run further migrations in this transaction.", sql: []string{"perform set_config('lock_timeout', callers_timeout, true)"}},
	})
	heading := fmt.Sprintf("The tables that let a consumer apply each event once, version %d. Run this script in the database\n"+
		"that each consumer writes to, which need not be the outbox database. It is safe to run again.", len(versions))
	block := pg.DoBlock("walpost", "declare callers_timeout text := current_setting('lock_timeout'); begin\n"+body+"end")
	return Print([]Step{{comment: heading, sql: []string{block}}}), nil
}
