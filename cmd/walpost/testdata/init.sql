-- Sets up walpost. Run this script in the outbox database as the owner of
-- the outbox tables, who also needs the CREATE privilege on the database.
-- wal_level must be logical: alter system set wal_level = logical, and restart.
-- From PostgreSQL 19 on, replica is enough.
-- This script upgrades outdated tables, and is safe to run again.

-- Every publication FOR ALL TABLES also publishes walpost's tables, which can stop
-- another connector or a subscriber. Prepare those first: see docs/production.md#other-readers-of-the-database

-- Avoid calling functions that other roles have created in schema public.
set search_path = pg_catalog, pg_temp;

begin;

create schema if not exists walpost;
-- If the schema already exists, check that no untrusted role owns objects or triggers in it.
do $walpost$ declare it record; begin
for it in select regexp_replace(min(what || ' belongs to role ' || who) filter (where n = 1), '[\x01-\x1f\x7f-\x9f]', '?', 'g')
         || ': functions of that role would run with the privileges of ' || current_user as wrong,
       regexp_replace(coalesce('relays may keep their checkpoints in schema walpost: if role ' || min(who) filter (where shared)
         || ' set them up, run this command as that role, with --grant-relay if it is the init of another service; see docs/production.md#several-services-in-one-database',
         'inspect the object, and if it is unused: ' || min('drop ' || what || ' cascade') filter (where n = 1)
         || '; if you trust that role with these privileges: ' || string_agg('alter ' || what || ' owner to ' || quote_ident(current_user), '; ' order by n)), '[\x01-\x1f\x7f-\x9f]', '?', 'g') as way
  from (select o.type || ' ' || o.identity as what, quote_ident(r.rolname) as who, row_number() over (order by m.class <> 'pg_namespace'::regclass, m.class, m.id) as n,
               m.class <> 'pg_proc'::regclass and exists (select from pg_class c join pg_namespace s on s.oid = relnamespace where nspname = 'walpost' and relname = 'checkpoint') as shared
          from (select 'pg_namespace'::regclass::oid as class, oid as id, nspowner as owner from pg_namespace where nspname = 'walpost'
                union select 'pg_class'::regclass, c.oid, relowner from pg_namespace s join pg_depend on refclassid = 'pg_namespace'::regclass and refobjid = s.oid
                  join pg_class c on classid = 'pg_class'::regclass and c.oid = objid where nspname = 'walpost' and relkind in ('r', 'p', 'v', 'm', 'f')
                union select 'pg_proc'::regclass, p.oid, proowner from pg_namespace s join pg_depend on refclassid = 'pg_namespace'::regclass and refobjid = s.oid
                  left join pg_trigger t on classid = 'pg_class'::regclass and tgrelid = objid
                  join pg_proc p on p.oid = case when classid = 'pg_proc'::regclass then objid else tgfoid end where nspname = 'walpost') m
          join pg_roles r on r.oid = m.owner join pg_database d on d.datname = current_database(), pg_identify_object(m.class, m.id, 0) o
         where r.rolname <> current_user and not pg_has_role(r.oid, d.datdba, 'member')) strange
having count(*) > 0 loop
  raise exception '%', it.wrong using errcode = 'insufficient_privilege', hint = it.way;
end loop; end $walpost$;
create or replace function walpost.append_only() returns trigger language plpgsql set search_path = pg_catalog, pg_temp as $$
begin
  raise exception '%.% is append-only: % is refused', tg_table_schema, tg_table_name, lower(tg_op)
    using errcode = 'restrict_violation', hint = 'An event is a fact: write another one.';
end $$;

do $walpost_$ begin if not exists (select where to_regclass('"public"."outbox_events"') is not null) then
create table "public"."outbox_events" (
  seq               bigint generated always as identity,
  event_id          uuid primary key,
  aggregate_type    text not null,
  aggregate_id      text not null,
  aggregate_version bigint,
  event_type        text not null,
  schema_version    integer not null default 1,
  payload           json not null,
  occurred_at       timestamptz not null,
  created_at        timestamptz not null default now(),
  tenant_id         text,
  traceparent       text,
  tracestate        text,
  headers           jsonb,
  check (length(aggregate_type) <= 200 and aggregate_type ~ '^[A-Za-z0-9._-]+$'),
  check (octet_length(aggregate_id) between 1 and 1024),
  check (aggregate_version between 1 and 9223372036854775806),
  check (length(event_type) between 1 and 255),
  check (length(tenant_id) <= 255 and length(traceparent) <= 512 and length(tracestate) <= 512),
  check (isfinite(created_at)),
  check (occurred_at between '1970-01-01 00:00:00+00' and created_at + interval '1 day'),
  check (headers = 'null' or headers = '[]' or jsonb_typeof(headers) = 'object' and not jsonb_path_exists(headers, '$.** ? (@ >= 1e1000 || @ <= -1e1000).double()') and pg_column_size(headers || '{}') <= 65536 and octet_length(headers::text) <= 1000000 and headers - '{id,aggregate_type,event_type,schema_version,aggregate_version,occurred_at,traceparent,tracestate,tenant_id,tenantId,tenant,aggregateVersion,aggregateversion}'::text[] = headers and not jsonb_path_exists(headers, '$.keyvalue().key ? (@ starts with "walpost-" || @ starts with "ce_")')),
  check (octet_length(payload::text) <= 12582912),
  constraint walpost_utf8 check (getdatabaseencoding() in ('UTF8', 'SQL_ASCII') or convert_to(concat(aggregate_id, event_type, payload, tenant_id, traceparent, tracestate, headers), 'UTF8') is not null)
);
create index on "public"."outbox_events" using brin (created_at);
create unique index "outbox_events_versions" on "public"."outbox_events" (aggregate_type, aggregate_id, aggregate_version) where aggregate_version is not null;
create trigger walpost_append_only before update on "public"."outbox_events" for each row execute function walpost.append_only();
create trigger walpost_append_only_truncate before truncate on "public"."outbox_events" for each statement execute function walpost.append_only();
alter table "public"."outbox_events" enable always trigger walpost_append_only;
alter table "public"."outbox_events" enable always trigger walpost_append_only_truncate;
do $walpost$ -- Default privileges must not open a new table or view to anonymous clients.
declare
  existing oid[] := nullif(current_setting('walpost.existing', true), '');
  command  text;
begin
  for command in
    with created as (select to_regclass(name)::oid as oid from unnest(array['"public"."outbox_events"']) name except select unnest(existing))
    select distinct format('revoke all on table %s from %s', oid::regclass, case grantee when 0 then 'public' else grantee::regrole::text end)
      from pg_class, aclexplode(relacl)
     where grantee <> relowner and (grantee = 0 or pg_get_userbyid(grantee) in ('anon', 'authenticated'))
       and oid in (select oid from created union select objid from created join pg_depend on refobjid = oid
                    where classid = 'pg_class'::regclass and refclassid = classid and deptype = 'i')
  loop
    execute command;
  end loop;
  perform set_config('walpost.existing', '', false);
end $walpost$;
end if; end $walpost_$;

do $walpost_$ begin if not exists (select where to_regclass('"My-App"."Out.Box"') is not null) then
create table "My-App"."Out.Box" (
  seq               bigint generated always as identity,
  event_id          uuid primary key,
  aggregate_type    text not null,
  aggregate_id      text not null,
  aggregate_version bigint,
  event_type        text not null,
  schema_version    integer not null default 1,
  payload           json not null,
  occurred_at       timestamptz not null,
  created_at        timestamptz not null default now(),
  tenant_id         text,
  traceparent       text,
  tracestate        text,
  headers           jsonb,
  check (length(aggregate_type) <= 200 and aggregate_type ~ '^[A-Za-z0-9._-]+$'),
  check (octet_length(aggregate_id) between 1 and 1024),
  check (aggregate_version between 1 and 9223372036854775806),
  check (length(event_type) between 1 and 255),
  check (length(tenant_id) <= 255 and length(traceparent) <= 512 and length(tracestate) <= 512),
  check (isfinite(created_at)),
  check (occurred_at between '1970-01-01 00:00:00+00' and created_at + interval '1 day'),
  check (headers = 'null' or headers = '[]' or jsonb_typeof(headers) = 'object' and not jsonb_path_exists(headers, '$.** ? (@ >= 1e1000 || @ <= -1e1000).double()') and pg_column_size(headers || '{}') <= 65536 and octet_length(headers::text) <= 1000000 and headers - '{id,aggregate_type,event_type,schema_version,aggregate_version,occurred_at,traceparent,tracestate,tenant_id,tenantId,tenant,aggregateVersion,aggregateversion}'::text[] = headers and not jsonb_path_exists(headers, '$.keyvalue().key ? (@ starts with "walpost-" || @ starts with "ce_")')),
  check (octet_length(payload::text) <= 12582912),
  constraint walpost_utf8 check (getdatabaseencoding() in ('UTF8', 'SQL_ASCII') or convert_to(concat(aggregate_id, event_type, payload, tenant_id, traceparent, tracestate, headers), 'UTF8') is not null)
);
create index on "My-App"."Out.Box" using brin (created_at);
create unique index "Out.Box_versions" on "My-App"."Out.Box" (aggregate_type, aggregate_id, aggregate_version) where aggregate_version is not null;
create trigger walpost_append_only before update on "My-App"."Out.Box" for each row execute function walpost.append_only();
create trigger walpost_append_only_truncate before truncate on "My-App"."Out.Box" for each statement execute function walpost.append_only();
alter table "My-App"."Out.Box" enable always trigger walpost_append_only;
alter table "My-App"."Out.Box" enable always trigger walpost_append_only_truncate;
do $walpost$ -- Default privileges must not open a new table or view to anonymous clients.
declare
  existing oid[] := nullif(current_setting('walpost.existing', true), '');
  command  text;
begin
  for command in
    with created as (select to_regclass(name)::oid as oid from unnest(array['"My-App"."Out.Box"']) name except select unnest(existing))
    select distinct format('revoke all on table %s from %s', oid::regclass, case grantee when 0 then 'public' else grantee::regrole::text end)
      from pg_class, aclexplode(relacl)
     where grantee <> relowner and (grantee = 0 or pg_get_userbyid(grantee) in ('anon', 'authenticated'))
       and oid in (select oid from created union select objid from created join pg_depend on refobjid = oid
                    where classid = 'pg_class'::regclass and refclassid = classid and deptype = 'i')
  loop
    execute command;
  end loop;
  perform set_config('walpost.existing', '', false);
end $walpost$;
end if; end $walpost_$;

do $walpost$ begin if not exists (select from pg_publication where pubname = 'Pub-1') then
create publication "Pub-1" for table "public"."outbox_events", "My-App"."Out.Box" with (publish = 'insert', publish_via_partition_root = true);
end if; end $walpost$;

-- The relay's state, which lets the next relay resume without duplicates.
set local lock_timeout = '5s';
CHECKPOINT.UPGRADE;
insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, published_before, next_before, database_id)
values ('orders', '', 0, '0/0', '', null, pg_snapshot_xmin(pg_current_snapshot()),
        coalesce((select max(database_id) from walpost.checkpoint having max(database_id) <> ''), left(md5(gen_random_uuid()::text), 12))) on conflict do nothing;

commit;

-- Create the slot after the publication, in a separate transaction, as a role
-- with REPLICATION. This waits for open transactions, and the slot retains WAL
-- from then on. The slot is not created if the publication is missing.
-- To publish rows that are older than the slot: walpost run --snapshot initial
-- Before PostgreSQL 17 leave out the last argument, failover.
select case when exists (select from pg_publication where pubname = 'Pub-1')
  and not exists (select from pg_replication_slots where slot_name = 'orders' and database = current_database())
  then (select lsn::text from pg_create_logical_replication_slot('orders', 'pgoutput', temporary => false, twophase => false, failover => true)) end as slot_begins_at;
-- If the outbox already has rows, "walpost status" asks whether to publish them, and cleanup keeps them until then.
do $walpost$ declare has_rows boolean; owned boolean; begin
perform from walpost.checkpoint c join pg_replication_slots s on s.slot_name = c.slot
 where c.slot = 'orders' and c.epoch = 0 and c.lsn = '0/0' and c.next_lsn is null and not s.active;
if found then
  select sum(pg_relation_size(oid)) > 0, bool_and(pg_get_userbyid(relowner) = current_user and not row_security_active(oid)) into has_rows, owned
    from pg_class where oid = '"public"."outbox_events"'::regclass or oid in (select relid from pg_partition_tree('"public"."outbox_events"'::regclass));
  if has_rows and owned then has_rows := exists (select from "public"."outbox_events"); end if;
  update walpost.checkpoint set snapshot = 'undecided' where has_rows and slot = 'orders' and snapshot = 'none';
  select sum(pg_relation_size(oid)) > 0, bool_and(pg_get_userbyid(relowner) = current_user and not row_security_active(oid)) into has_rows, owned
    from pg_class where oid = '"My-App"."Out.Box"'::regclass or oid in (select relid from pg_partition_tree('"My-App"."Out.Box"'::regclass));
  if has_rows and owned then has_rows := exists (select from "My-App"."Out.Box"); end if;
  update walpost.checkpoint set snapshot = 'undecided' where has_rows and slot = 'orders' and snapshot = 'none';
end if; end $walpost$;
-- Record the slot's start position, so that the first relay can detect a recreated slot.
update walpost.checkpoint c set published_before = coalesce(published_before, next_before), next_before = coalesce(published_before, next_before),
       next_lsn = s.confirmed_flush_lsn, saved_at = now(),
       system_identifier = (select system_identifier::text from pg_control_system()),
       counted_in = (select case when current_setting('track_counts') = 'on' and not exists (
           select from pg_db_role_setting, unnest(setconfig) c where setdatabase in (0, d.oid) and c like 'track\_counts=%' and not substr(c, 14)::boolean) then concat_ws(' ', d.oid, left(pg_walfile_name(pg_current_wal_insert_lsn()), 8), extract(epoch from a.stats_reset),
         coalesce(extract(epoch from s.stats_reset)::text, case when current_setting('server_version_num')::int >= 150000 then 'never' end)) else '' end
  from pg_database d left join pg_stat_database s on s.datid = d.oid, pg_stat_archiver a where d.datname = current_database())
  from pg_replication_slots s where s.slot_name = c.slot and c.slot = 'orders' and c.epoch = 0 and c.next_lsn is null;

-- An administrator creates the relay's role. On a managed service, grant the provider's
-- replication role instead of REPLICATION.
--   create role walpost_relay login replication connection limit 20 password '...';
-- A role with REPLICATION can read every table in the cluster through its own slot, and drop
-- any slot: protect this password like a superuser's. Give the role one line in pg_hba.conf,
-- and set sslmode=verify-full for the relay, so that only this server receives the password.
-- A role that runs pg_dump needs to read the schema walpost: see docs/production.md.
-- For the grants, add --grant-relay ROLE and --grant-writer ROLE to this command.

reset search_path;
