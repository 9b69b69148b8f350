package outbox

import (
	"context"
	"strings"
)

// laterObjects are the consumer's tables and functions that came after version 1. The schema is the
// application's, so only these names are ours, and functions with the prefix walpost_.
var laterObjects = []string{
	"consumer_groups", "continue_at", "continue_at_first",
	"receive_record", "park_record", "retry_parked", "sweep_consumer", "reset_consumer", "retry_events", "skip_event",
	"open_partition", "receive_next", "check_bookmark", "try_open_partition", "receive_one", "retry_one", "receive_batch", "store_handlers",
}

const (
	laterSQL = `
with later as (
  select c.oid, 'table' as kind, c.oid::regclass::text as name from pg_class c join pg_namespace n on n.oid = relnamespace
   where nspname = $1 and relname = any (string_to_array($2, ','))
  union all
  select p.oid, 'routine', p.oid::regprocedure::text from pg_proc p join pg_namespace n on n.oid = pronamespace
   where nspname = $1 and (proname = any (string_to_array($2, ',')) or starts_with(proname, 'walpost_')))`

	laterOIDs = laterSQL + ` select array(select oid from later)::text`

	// laterGrants gives each role on a new table what it has on the tables that every consumer writes,
	// and a role that inserts there EXECUTE on a new function.
	laterGrants = laterSQL + `,
held as (
  select distinct privilege_type, case when grantee = 0 then 'public' else pg_get_userbyid(grantee)::text end as role
    from pg_class c join pg_namespace n on n.oid = relnamespace, aclexplode(coalesce(relacl, acldefault('r', relowner)))
   where nspname = $1 and relname in ('processed_events', 'consumer_positions', 'consumer_starts'))
select format('grant %s on %s %s to %I', case kind when 'table' then privilege_type else 'execute' end, kind, name, role)
  from later, held
 where oid <> all ($3::text::oid[]) and case kind
         when 'table' then privilege_type in ('SELECT', 'INSERT', 'UPDATE', 'DELETE')
         else privilege_type = 'INSERT' and not has_function_privilege(role, oid, 'execute') end`
)

// run runs the statements of a step. In an upgrade of the consumer's tables, what they create gets
// the privileges of the existing tables.
func (m *migration) run(ctx context.Context, b object, step MigrateStep) error {
	if b.part != Consumption || step.State == Created {
		return m.exec(ctx, step.Statements)
	}
	names := strings.Join(laterObjects, ",")
	var before string
	if err := m.tx.queryRow(ctx, laterOIDs, b.table[0], names).Scan(&before); err != nil {
		return err
	}
	if err := m.exec(ctx, step.Statements); err != nil {
		return err
	}
	grants, err := collectRows(ctx, m.tx, scanText, laterGrants, b.table[0], names, before)
	if err != nil {
		return err
	}
	return m.exec(ctx, grants)
}

func (m *migration) exec(ctx context.Context, statements []string) error {
	for _, s := range statements {
		if err := m.tx.exec(ctx, s); err != nil {
			return err
		}
	}
	return nil
}
