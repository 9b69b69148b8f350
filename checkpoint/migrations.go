package checkpoint

import (
	"fmt"
	"strings"
)

// migrations[n] takes the tables from version n to n+1. A migration only adds, so that an older relay
// keeps working, and it is idempotent, so that running all of them restores what was dropped. To
// change the tables, append a migration and extend Statements; never edit a released migration.
var migrations = [][]string{
	// Version 1. A new installation gets these two tables with the columns of version 2.
	{createHeader, createOffsets},
	// Version 2.
	append([]string{
		addOwner, addProducers, addHistory, addOlderOffsets, addTopicID, addAhead, addInstallation, createGap, addGapRecent,
		createQuarantine, addNumber, addReference, dropIndexOfKeys, indexKeys, indexTopics, indexDue,
		createOperatorLog, signOperation, signOperations, createMaintenance, createReplay, createKafkaOnly, addLostVersion,
		addCompareTo, addAdvanced, addWrittenBy, addRole, addDeleted, addPartitions, addGapPartitions, addReleasing, addTopic,
		createCleaned, addCleanedPartitions, createHold, createReaders, createParts, createKeeper, keepTruncated, keepDeletedRows,
	}, addSnapshot...),
}

// migrateFrom returns one statement that runs the migrations after a version and stores the new
// version. It never lowers the stored one.
func migrateFrom(version int) string {
	var statements []string
	for i := version; i < len(migrations); i++ {
		statements = append(statements, fmt.Sprintf("-- Version %d.\n%s", i+1, strings.Join(migrations[i], ";\n")))
	}
	stored := storedVersion("'walpost.checkpoint'::regclass")
	return WithGrants(append(statements, fmt.Sprintf("if coalesce(%s, 0) < %d then\n  %s;\nend if", stored, len(migrations), storeVersion()))...)
}

// WithGrants returns one statement that runs the given ones. What they create in the schema walpost
// gets the owner of walpost.checkpoint, and each role gets the privileges that it has on that table,
// up to what a relay needs.
func WithGrants(statements ...string) string {
	return `do $walpost$ declare
  tables_before oid[] := array(select oid from pg_class where relnamespace = 'walpost'::regnamespace);
  functions_before oid[] := array(select oid from pg_proc where pronamespace = 'walpost'::regnamespace);
  command text;
begin
` + strings.Join(statements, ";\n") + `;
-- In an upgrade, new objects get the owner and the privileges of walpost.checkpoint.
for command in
  with model as (select relowner as owner, coalesce(relacl, acldefault('r', relowner)) as acl from pg_class
                  where oid = 'walpost.checkpoint'::regclass and oid = any (tables_before)),
  added as (select oid::regclass as name, relname, relkind, relowner from pg_class
             where relnamespace = 'walpost'::regnamespace and relkind in ('r', 'S') and oid <> all (tables_before))
  select format('alter table %s owner to %s', name, owner::regrole) from added, model where relkind = 'r' and relowner <> owner
  union all
  select format('alter function %s owner to %s', oid::regprocedure, owner::regrole) from pg_proc, model
   where pronamespace = 'walpost'::regnamespace and oid <> all (functions_before) and proowner <> owner
  union all
  select format('grant %s %s on %s to %s', privilege_type,
                case when relname = 'operator_log' and privilege_type = 'INSERT' then '(` + logColumns + `)' end,
                name, case when grantee = 0 then 'public' else grantee::regrole::text end)
    from added, model, aclexplode(acl)
   where grantee <> owner and privilege_type = any (case
           when relname in ('gap_id_seq', 'quarantine_id_seq') then '{UPDATE}'::text[] when relkind = 'S' then '{}'
           when relname = 'hold' then '{SELECT}' when relname = 'operator_log' then '{SELECT,INSERT}'
           when relname = 'poll_cursor' then '{SELECT,INSERT,UPDATE}' else '{SELECT,INSERT,UPDATE,DELETE}' end)
loop
  execute command;
end loop;
end $walpost$`
}
