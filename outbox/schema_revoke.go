package outbox

import "fmt"

// Default privileges can open a new table to anybody: Supabase grants the tables in schema public to the roles of its
// Data API. The files in sql/ revoke that from what they create. Other roles keep their default privileges, because
// the application or the relay may depend on them.
const (
	// noteRelationsBody notes which relations exist, before a statement that can run again. The setting outlives
	// the transaction, because a migration tool may run the statements without one.
	noteRelationsBody = ` begin
  perform set_config('walpost.existing', array(select to_regclass(name)::oid from unnest(array[%s]) name)::text, false);
end `

	// revokeBody closes the relations that were not noted, and their identity sequences.
	revokeBody = ` -- Default privileges must not open a new table or view to anonymous clients.
declare
  existing oid[] := nullif(current_setting('walpost.existing', true), '');
  command  text;
begin
  for command in
    with created as (select to_regclass(name)::oid as oid from unnest(array[%s]) name except select unnest(existing))
    select distinct format('revoke all on table %%s from %%s', oid::regclass, case grantee when 0 then 'public' else grantee::regrole::text end)
      from pg_class, aclexplode(relacl)
     where grantee <> relowner and (grantee = 0 or pg_get_userbyid(grantee) in ('anon', 'authenticated'))
       and oid in (select oid from created union select objid from created join pg_depend on refobjid = oid
                    where classid = 'pg_class'::regclass and refclassid = classid and deptype = 'i')
  loop
    execute command;
  end loop;
  perform set_config('walpost.existing', '', false);
end `
)

// revokeSQL returns the statement that revokes the privileges of PUBLIC, anon and authenticated on new relations.
func revokeSQL(relations ...string) string {
	return doBlock(fmt.Sprintf(revokeBody, quoteLiterals(relations...)))
}

// revokePlaceholders returns the placeholders with which the files in sql/ close what they create, and their values.
func revokePlaceholders(table, schema string) []string {
	later := []string{schema + "consumer_groups", schema + "consumer_health", schema + "consumer_failures"}
	return []string{
		"{revoke outbox}", revokeSQL(table),
		"{revoke counter}", revokeSQL("walpost.aggregate_versions"),
		"{revoke first}", revokeSQL(schema+"processed_events", schema+"consumer_positions", schema+"parked_events",
			schema+"consumer_floors", schema+"consumer_starts"),
		"{note later}", doBlock(fmt.Sprintf(noteRelationsBody, quoteLiterals(later...))),
		"{revoke later}", revokeSQL(later...),
	}
}
