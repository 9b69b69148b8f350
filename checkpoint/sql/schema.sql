-- name: readSchema
-- readSchema returns the version of the tables and what the role may do with them. It needs no privilege. Where no
-- version is stored, as after a dump without comments, the columns tell it.
select coalesce(v.stored, (select case when bool_or(attname = 'last_rows') then 5 when bool_or(attname = 'releasing') then 2 else 1 end
                             from pg_attribute where attrelid = c.oid)) as version,
       v.stored is not null as stored,
       pg_has_role(relowner, 'usage') and has_schema_privilege(n.oid, 'create') and not pg_is_in_recovery() as owned,
       has_schema_privilege(n.oid, 'usage') as visible
  from pg_class c join pg_namespace n on n.oid = relnamespace,
       lateral (select {{stored.Version(obj_description(c.oid, 'pg_class'))}}) v (stored)
 where nspname = 'walpost' and relname = 'checkpoint';

-- name: schemaIncomplete
-- schemaIncomplete reports whether something that the relay needs is missing from the schema.
select not {{Current()}};

-- name: refuseOlderRelays
-- refuseOlderRelays fails if the tables have yet to be converted to version 5, and a relay is running on them. It finds
-- relays by their sessions, their slots and their leases. A relay that waits for the conversion has none of these.
do $$ declare relays text[] := '{}';
begin
  if to_regclass('walpost.checkpoint') is null or exists (select from pg_attribute where attrelid = to_regclass('walpost.checkpoint') and attname = 'last_rows') then
    return;
  end if;
  begin
    relays := array(select application_name || ' (PID ' || pid || ')' from pg_stat_activity
       where datname = current_database() and application_name like 'walpost/%' and {{stored.MayRelay(split_part(application_name,'/',2))}}
         and (application_name ~ '^walpost/[^/]+/[0-9a-f]{12}(@|$)' or pid in (select active_pid from pg_replication_slots))
       order by application_name desc);
  exception when insufficient_privilege then
    relays := array(select 'PID ' || active_pid from pg_replication_slots join walpost.checkpoint on slot = slot_name where active);
  end;
  if to_regclass('walpost.poll_cursor') is not null then
    relays := relays || array(select 'instance ' || owner || ', which has the lease' from walpost.poll_cursor where {{Leased()}});
  end if;
  if relays <> '{}' then
    raise object_in_use using message = 'walpost''s tables cannot be converted to version 5 while an older relay is running on them: ' || relays[1],
      hint = 'stop all relays of this database, run "walpost init", and start the new version. A pooler keeps the sessions of a stopped relay: see docs/upgrading.md';
  end if;
end $$;

-- name: storeVersion
-- storeVersion writes the version into the comment of walpost.checkpoint. Every role can read that comment, pg_dump
-- keeps it, and it is dropped with the table.
comment on table walpost.checkpoint is '{{comment}}';

-- name: withGrants
-- withGrants runs some statements, and gives what they create the owner and the privileges of walpost.checkpoint, up to
-- what a relay needs. It is one block, so that it is atomic also when an administrator pastes it into psql.
do $walpost$ declare
  tables_before oid[] := array(select oid from pg_class where relnamespace = 'walpost'::regnamespace);
  functions_before oid[] := array(select oid from pg_proc where pronamespace = 'walpost'::regnamespace);
  command text;
begin
{{statements}};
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
                case when relname = 'operator_log' and privilege_type = 'INSERT' then '(run, at, slot, role, operator, command, arguments, reason, plan, outcome)' end,
                name, case when grantee = 0 then 'public' else grantee::regrole::text end)
    from added, model, aclexplode(acl)
   where grantee <> owner and privilege_type = any (case
           when relname in ('gap_id_seq', 'quarantine_id_seq') then '{UPDATE}'::text[] when relkind = 'S' then '{}'
           when relname = 'hold' then '{SELECT}' when relname = 'operator_log' then '{SELECT,INSERT}'
           when relname = 'poll_cursor' then '{SELECT,INSERT,UPDATE}' else '{SELECT,INSERT,UPDATE,DELETE}' end)
loop
  execute command;
end loop;
end $walpost$;

-- name: grantRelay
-- grantRelay gives a role the privileges of a relay. A relay cannot end a legal hold or change the log. Nor can it set
-- a log entry's id or advance that sequence: at the highest id, no command could be logged.
grant usage on schema walpost to {{role}};
grant select, insert, update, delete on {{tables}} to {{role}};
grant select on walpost.hold to {{role}};
grant select, insert (run, at, slot, role, operator, command, arguments, reason, plan, outcome) on walpost.operator_log to {{role}};
grant update on sequence walpost.gap_id_seq, walpost.quarantine_id_seq to {{role}};

-- name: grantWorkers
-- grantWorkers gives a role the further privileges of a relay with shares.
grant select, insert, update, delete on walpost.poll_worker to {{role}};

-- name: checkAccess
-- checkAccess returns everything that would keep the role from claiming or saving a checkpoint.
select pg_is_in_recovery() as standby, {{Current()}} as complete,
       row_security_active('walpost.checkpoint') or row_security_active('walpost.checkpoint_offset') or row_security_active('walpost.gap') as row_security,
       (select coalesce(min(name) filter (where not has_table_privilege('walpost.' || name, privilege)), '') from (values
          ('checkpoint', 'select'), ('checkpoint', 'insert'), ('checkpoint', 'update'), ('checkpoint_offset', 'select'),
          ('checkpoint_offset', 'insert'), ('checkpoint_offset', 'update'), ('checkpoint_offset', 'delete'),
          ('gap', 'select'), ('gap', 'insert'), ('gap', 'update')) r (name, privilege)) as denied_table;

-- name: guessContents
-- guessContents reports which tables may have rows, without any privilege on them. Where the statistics have counted no
-- insert, as after a crash, the table's size decides.
select count(*) filter (where relname = 'quarantine') > 0 as quarantine, count(*) filter (where relname <> 'quarantine') > 0 as history
  from pg_class c join pg_namespace n on n.oid = c.relnamespace
 where nspname = 'walpost' and relname in ('quarantine', 'checkpoint_offset', 'gap')
   and case when pg_stat_get_tuples_inserted(c.oid) > 0 then pg_stat_get_live_tuples(c.oid) > 0 else pg_relation_size(c.oid) > 0 end is not false;

-- name: advanceSequence
-- advanceSequence moves the identity sequence of one table past its highest id.
select setval(pg_get_serial_sequence('{{table}}', 'id'),
       greatest(nextval(pg_get_serial_sequence('{{table}}', 'id')), (select max(id) from {{table}})));

-- name: advanceSequences
-- advanceSequences does that for all three tables.
select setval(pg_get_serial_sequence('walpost.gap', 'id'),
       greatest(nextval(pg_get_serial_sequence('walpost.gap', 'id')), (select max(id) from walpost.gap))),
       setval(pg_get_serial_sequence('walpost.quarantine', 'id'),
       greatest(nextval(pg_get_serial_sequence('walpost.quarantine', 'id')), (select max(id) from walpost.quarantine))),
       setval(pg_get_serial_sequence('walpost.operator_log', 'id'),
       greatest(nextval(pg_get_serial_sequence('walpost.operator_log', 'id')), (select max(id) from walpost.operator_log)));

-- name: sequenceBehind
-- sequenceBehind is a condition: the next row of a table would get an id that is taken.
case when has_sequence_privilege(pg_get_serial_sequence('{{table}}', 'id'), 'usage, select')
       then (select coalesce(max(id) > coalesce(pg_sequence_last_value(pg_get_serial_sequence('{{table}}', 'id')::regclass), 0), false) from {{table}})
       else false end;
