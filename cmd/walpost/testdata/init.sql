-- Sets up walpost. Run this script in the outbox database as the owner of
-- the outbox tables, who also needs the CREATE privilege on the database.
-- wal_level must be logical: alter system set wal_level = logical, and restart.
-- From PostgreSQL 19 on, replica is enough.
-- This script upgrades the tables of an earlier version, and is safe to run again.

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

do $walpost$ begin if not exists (select where to_regclass('"public"."outbox_events"') is not null) then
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
  check (jsonb_typeof(headers) = 'object' and not jsonb_path_exists(headers, '$.** ? (@ >= 1e1000 || @ <= -1e1000).double()') and pg_column_size(headers || '{}') <= 65536 and octet_length(headers::text) <= 1000000 and headers - '{id,aggregate_type,event_type,schema_version,aggregate_version,occurred_at,traceparent,tracestate,tenant_id,tenantId,tenant,aggregateVersion,aggregateversion}'::text[] = headers and not jsonb_path_exists(headers, '$.keyvalue().key ? (@ starts with "walpost-" || @ starts with "ce_")')),
  check (octet_length(payload::text) <= 12582912),
  constraint walpost_utf8 check (getdatabaseencoding() in ('UTF8', 'SQL_ASCII') or convert_to(concat(aggregate_id, event_type, payload, tenant_id, traceparent, tracestate, headers), 'UTF8') is not null)
);
create index on "public"."outbox_events" using brin (created_at);
create unique index "outbox_events_versions" on "public"."outbox_events" (aggregate_type, aggregate_id, aggregate_version) where aggregate_version is not null;
create trigger walpost_append_only before update on "public"."outbox_events" for each row execute function walpost.append_only();
create trigger walpost_append_only_truncate before truncate on "public"."outbox_events" for each statement execute function walpost.append_only();
alter table "public"."outbox_events" enable always trigger walpost_append_only;
alter table "public"."outbox_events" enable always trigger walpost_append_only_truncate;
do $revoke$ declare command text; begin for command in
  select distinct format('revoke all on table %s from %s', oid::regclass, case when grantee = 0 then 'PUBLIC' else grantee::regrole::text end)
    from pg_class, aclexplode(relacl)
   where grantee <> relowner and (grantee = 0 or pg_get_userbyid(grantee) in ('anon', 'authenticated'))
     and oid in (select objid from pg_depend where classid = 'pg_class'::regclass and refclassid = classid and deptype = 'i' and refobjid = '"public"."outbox_events"'::regclass union select '"public"."outbox_events"'::regclass)
loop execute command; end loop; end $revoke$;
end if; end $walpost$;

do $walpost$ begin if not exists (select where to_regclass('"My-App"."Out.Box"') is not null) then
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
  check (jsonb_typeof(headers) = 'object' and not jsonb_path_exists(headers, '$.** ? (@ >= 1e1000 || @ <= -1e1000).double()') and pg_column_size(headers || '{}') <= 65536 and octet_length(headers::text) <= 1000000 and headers - '{id,aggregate_type,event_type,schema_version,aggregate_version,occurred_at,traceparent,tracestate,tenant_id,tenantId,tenant,aggregateVersion,aggregateversion}'::text[] = headers and not jsonb_path_exists(headers, '$.keyvalue().key ? (@ starts with "walpost-" || @ starts with "ce_")')),
  check (octet_length(payload::text) <= 12582912),
  constraint walpost_utf8 check (getdatabaseencoding() in ('UTF8', 'SQL_ASCII') or convert_to(concat(aggregate_id, event_type, payload, tenant_id, traceparent, tracestate, headers), 'UTF8') is not null)
);
create index on "My-App"."Out.Box" using brin (created_at);
create unique index "Out.Box_versions" on "My-App"."Out.Box" (aggregate_type, aggregate_id, aggregate_version) where aggregate_version is not null;
create trigger walpost_append_only before update on "My-App"."Out.Box" for each row execute function walpost.append_only();
create trigger walpost_append_only_truncate before truncate on "My-App"."Out.Box" for each statement execute function walpost.append_only();
alter table "My-App"."Out.Box" enable always trigger walpost_append_only;
alter table "My-App"."Out.Box" enable always trigger walpost_append_only_truncate;
do $revoke$ declare command text; begin for command in
  select distinct format('revoke all on table %s from %s', oid::regclass, case when grantee = 0 then 'PUBLIC' else grantee::regrole::text end)
    from pg_class, aclexplode(relacl)
   where grantee <> relowner and (grantee = 0 or pg_get_userbyid(grantee) in ('anon', 'authenticated'))
     and oid in (select objid from pg_depend where classid = 'pg_class'::regclass and refclassid = classid and deptype = 'i' and refobjid = '"My-App"."Out.Box"'::regclass union select '"My-App"."Out.Box"'::regclass)
loop execute command; end loop; end $revoke$;
end if; end $walpost$;

do $walpost$ begin if not exists (select from pg_publication where pubname = 'Pub-1') then
create publication "Pub-1" for table "public"."outbox_events", "My-App"."Out.Box" with (publish = 'insert', publish_via_partition_root = true);
end if; end $walpost$;

-- The relay's state, which lets the next relay resume without duplicates.
set local lock_timeout = '5s';
do $walpost$ declare
  tables_before oid[] := array(select oid from pg_class where relnamespace = 'walpost'::regnamespace);
  functions_before oid[] := array(select oid from pg_proc where pronamespace = 'walpost'::regnamespace);
  command text;
begin
-- Version 1.
create table if not exists walpost.checkpoint (
  slot              text primary key,
  system_identifier text not null,
  timeline          integer not null,
  lsn               pg_lsn not null,
  kafka_cluster     text not null,
  updated_at        timestamptz not null default now(),
  owner             text not null default '',
  epoch             bigint not null default 0,
  producers         text[] not null default '{}',
  saved_at          timestamptz,
  publication       text not null default '',
  tables            text[] not null default '{}',
  published_before  xid8,
  next_before       xid8,
  next_lsn          pg_lsn,
  newer_before      xid8,
  shifted_at        timestamptz,
  snapshot          text not null default 'none',
  recent            text[] not null default '{}',
  ahead             bigint,
  ahead_epoch       bigint,
  database_id       text not null default '',
  installation      text not null default '',
  in_doubt          text not null default '',
  compare_to        pg_lsn,
  advanced          jsonb,
  written_by        xid8,
  role              text not null default '',
  in_vain           text[] not null default '{}',
  deleted           bigint,
  counted_in        text not null default '',
  deletes           boolean not null default false,
  parts             jsonb,
  dropped           boolean not null default false,
  releasing         bigint[] not null default '{}',
  topic             text[] not null default '{}'
) with (fillfactor = 50);
create table if not exists walpost.checkpoint_offset (
  slot         text not null,
  topic        text not null,
  partition    integer not null,
  log_offset   bigint not null,
  older_offset bigint,
  newer_offset bigint,
  first_offset bigint,
  topic_id     text,
  primary key (slot, topic, partition)
) with (fillfactor = 50);
-- Version 2.
alter table walpost.checkpoint
  add column if not exists owner text not null default '',
  add column if not exists epoch bigint not null default 0;
alter table walpost.checkpoint
  add column if not exists producers text[] not null default '{}';
alter table walpost.checkpoint
  add column if not exists saved_at timestamptz,
  add column if not exists publication text not null default '',
  add column if not exists tables text[] not null default '{}',
  add column if not exists published_before xid8,
  add column if not exists next_before xid8,
  add column if not exists next_lsn pg_lsn,
  add column if not exists newer_before xid8,
  add column if not exists shifted_at timestamptz;
alter table walpost.checkpoint_offset
  add column if not exists older_offset bigint,
  add column if not exists newer_offset bigint,
  add column if not exists first_offset bigint;
alter table walpost.checkpoint_offset
  add column if not exists topic_id text;
alter table walpost.checkpoint
  add column if not exists recent text[] not null default '{}',
  add column if not exists ahead bigint,
  add column if not exists ahead_epoch bigint;
alter table walpost.checkpoint
  add column if not exists database_id text not null default '',
  add column if not exists installation text not null default '',
  add column if not exists in_doubt text not null default '';
create table if not exists walpost.gap (
  id                bigint generated always as identity primary key,
  slot              text not null,
  from_lsn          pg_lsn not null,
  to_lsn            pg_lsn,
  reason            text not null,
  detail            text not null,
  tables            text[] not null default '{}',
  published_before  xid8,
  offsets           jsonb,
  recent            text[] not null default '{}',
  requested_at      timestamptz,
  problem           text not null default '',
  rows_read         bigint not null default 0,
  deleted           bigint,
  counted_in        text not null default '',
  deletes           boolean not null default false,
  parts             jsonb,
  dropped           boolean not null default false,
  noted_at          timestamptz not null default now(),
  closed_at         timestamptz,
  closed_by         text,
  closed_because    text
);
alter table walpost.gap
  add column if not exists recent text[] not null default '{}',
  add column if not exists rows_read bigint not null default 0,
  add column if not exists deleted bigint,
  add column if not exists counted_in text not null default '',
  add column if not exists deletes boolean not null default false;
create table if not exists walpost.quarantine (
  id             bigint generated always as identity primary key,
  number         bigint,
  slot           text not null,
  state          text not null,
  commit_lsn     pg_lsn not null,
  ordinal        bigint not null,
  digest         uuid not null,
  reason         text not null,
  detail         text not null,
  event_id       text not null,
  source_table   text not null,
  topic          text not null,
  partition      integer not null,
  key            bytea,
  value          bytea,
  is_row         boolean not null,
  headers        jsonb not null,
  record_time    timestamptz not null,
  committed_at   timestamptz,
  noted_at       timestamptz not null default now(),
  attempts       integer not null default 1,
  retry_at       timestamptz,
  resolved_at    timestamptz,
  resolved_by    text,
  resolved_because text,
  value_bytes    integer,
  value_sha256   bytea,
  unique (slot, commit_lsn, ordinal, digest)
);
alter table walpost.quarantine
  add column if not exists number bigint,
  add column if not exists committed_at timestamptz;
alter table walpost.quarantine
  add column if not exists value_bytes integer,
  add column if not exists value_sha256 bytea;
drop index if exists walpost.quarantine_open;
create index if not exists quarantine_keys on walpost.quarantine (slot, topic, coalesce(sha256(key), ''), id) where state in ('refused', 'behind');
create index if not exists quarantine_topics on walpost.quarantine (slot, topic, id) where state = 'topic';
create index if not exists quarantine_due on walpost.quarantine (slot, retry_at) where retry_at is not null;
create table if not exists walpost.operator_log (
  id        bigint generated always as identity primary key,
  run       text not null,
  at        timestamptz not null default now(),
  slot      text not null,
  role      text not null default session_user,
  operator  text not null,
  command   text not null,
  arguments text[] not null,
  reason    text not null,
  plan      text[] not null,
  outcome   text
);
create or replace function walpost.sign_operation() returns trigger language plpgsql set search_path = pg_catalog, pg_temp as $$
begin
  new.at := clock_timestamp();
  new.role := session_user;
  new.operator := new.operator || ' from ' || coalesce(host(inet_client_addr()), 'the server');
  return new;
end $$;
create or replace trigger sign_operation before insert on walpost.operator_log for each row execute function walpost.sign_operation();
create table if not exists walpost.maintenance (
  slot       text primary key,
  started_at timestamptz not null default now(),
  until      timestamptz not null,
  reason     text not null,
  started_by text not null
);
create table if not exists walpost.replay (
  run         text primary key,
  slot        text not null,
  selection   jsonb not null,
  events      bigint not null,
  at_table    text not null,
  at_place    text not null,
  started_at  timestamptz not null default now(),
  updated_at  timestamptz not null default now(),
  finished_at timestamptz
);
create table if not exists walpost.kafka_only (
  slot        text not null,
  topic       text not null,
  partition   integer not null,
  log_offset  bigint not null,
  events      bigint not null,
  event_id    text not null,
  key         text not null,
  record_time timestamptz not null,
  uncertain   boolean not null,
  noted_at    timestamptz not null default now(),
  closed_at   timestamptz,
  closed_by   text,
  closed_because text,
  version     bigint,
  primary key (slot, topic, partition, log_offset)
);
alter table walpost.kafka_only
  add column if not exists version bigint;
alter table walpost.checkpoint
  add column if not exists compare_to pg_lsn;
alter table walpost.checkpoint
  add column if not exists advanced jsonb;
alter table walpost.checkpoint
  add column if not exists written_by xid8;
alter table walpost.checkpoint
  add column if not exists role text not null default '',
  add column if not exists in_vain text[] not null default '{}';
alter table walpost.checkpoint
  add column if not exists deleted bigint,
  add column if not exists counted_in text not null default '',
  add column if not exists deletes boolean not null default false;
alter table walpost.checkpoint
  add column if not exists parts jsonb,
  add column if not exists dropped boolean not null default true,
  alter column dropped set default false;
alter table walpost.gap
  add column if not exists parts jsonb,
  add column if not exists dropped boolean not null default true,
  alter column dropped set default false;
alter table walpost.checkpoint
  add column if not exists releasing bigint[] not null default '{}';
alter table walpost.checkpoint
  add column if not exists topic text[] not null default '{}';
create table if not exists walpost.cleaned (
  source_table text not null,
  slice        timestamptz not null,
  events       bigint not null,
  id_sum       bigint not null,
  id_xor       bigint not null,
  counted      bigint not null,
  oldest       timestamptz not null,
  newest       timestamptz not null,
  last_at      timestamptz not null default now(),
  dropped      bigint[] not null default '{}',
  primary key (source_table, slice)
);
alter table walpost.cleaned
  add column if not exists dropped bigint[] not null default '{}';
create table if not exists walpost.hold (
  id             bigint primary key,
  tenant_id      text,
  aggregate_type text,
  aggregate_id   text,
  until          timestamptz,
  reason         text not null,
  held_by        text not null,
  held_at        timestamptz not null default now(),
  check (tenant_id is not null or aggregate_type is not null)
);
create table if not exists walpost.readers (
  slot             text primary key,
  confirmed_before xid8,
  next_before      xid8 not null,
  next_lsn         pg_lsn not null
);
create table if not exists walpost.quarantine_part (
  slot       text not null,
  commit_lsn pg_lsn not null,
  ordinal    bigint not null,
  number     integer not null,
  data       bytea not null,
  primary key (slot, commit_lsn, ordinal, number)
);
create or replace function walpost.keep_unpublished() returns trigger language plpgsql as $$
begin
  if tg_op = 'TRUNCATE' and not exists (select from walpost.quarantine where state in ('refused', 'behind', 'topic')) then
    return null;
  end if;
  raise exception 'walpost.quarantine has events that are not published yet, and that nobody else keeps' using errcode = 'restrict_violation',
    hint = '"walpost quarantine list" shows them; "walpost quarantine retry" publishes them, "walpost quarantine discard" gives them up';
end $$;
create or replace trigger keep_truncated before truncate on walpost.quarantine
  for each statement execute function walpost.keep_unpublished();
create or replace trigger keep_deleted before delete on walpost.quarantine
  for each row when (old.state in ('refused', 'behind', 'topic') and current_setting('application_name') not like 'walpost/%') execute function walpost.keep_unpublished();
alter table walpost.checkpoint add column if not exists snapshot text not null default 'unknown';
alter table walpost.checkpoint alter column snapshot set default 'none';
if coalesce(substring(obj_description('walpost.checkpoint'::regclass, 'pg_class') from '^walpost schema version ([0-9]{1,9})$')::integer, 0) < 2 then
  comment on table walpost.checkpoint is 'walpost schema version 2';
end if;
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
insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, published_before, database_id)
values ('orders', '', 0, '0/0', '', pg_snapshot_xmin(pg_current_snapshot()), coalesce((select max(database_id) from walpost.checkpoint having max(database_id) <> ''), left(md5(gen_random_uuid()::text), 12))) on conflict do nothing;

commit;

-- Create the slot after the publication, in a separate transaction, as a role
-- with REPLICATION. This waits for open transactions, and the slot retains WAL
-- from then on. The slot is not created if the publication is missing.
-- To publish rows that are older than the slot: walpost run --snapshot initial
-- Before PostgreSQL 17 leave out the last argument, failover.
select case when exists (select from pg_publication where pubname = 'Pub-1')
  and not exists (select from pg_replication_slots where slot_name = 'orders' and database = current_database())
  then (select lsn::text from pg_create_logical_replication_slot('orders', 'pgoutput', temporary => false, twophase => false, failover => true)) end as slot_begins_at;
-- Record the slot's start position, so that the first relay can detect a recreated slot.
update walpost.checkpoint c set next_before = published_before, next_lsn = s.confirmed_flush_lsn, saved_at = now(),
       system_identifier = (select system_identifier::text from pg_control_system()),
       counted_in = (select case when current_setting('track_counts') = 'on' and not exists (
           select from pg_db_role_setting, unnest(setconfig) c where setdatabase in (0, d.oid) and c like 'track\_counts=%' and not substr(c, 14)::boolean) then concat_ws(' ', d.oid, left(pg_walfile_name(pg_current_wal_insert_lsn()), 8), extract(epoch from a.stats_reset),
         coalesce(extract(epoch from s.stats_reset)::text, case when current_setting('server_version_num')::int >= 150000 then 'never' end)) else '' end
  from pg_database d left join pg_stat_database s on s.datid = d.oid, pg_stat_archiver a where d.datname = current_database())
  from pg_replication_slots s where s.slot_name = c.slot and c.slot = 'orders' and c.epoch = 0 and c.next_lsn is null;

-- An administrator creates the relay's role. On a managed service, grant the provider's
-- replication role instead of REPLICATION.
--   create role walpost_relay login replication connection limit 10 password '...';
-- A role with REPLICATION can read every table in the cluster through its own slot, and drop
-- any slot: protect this password like a superuser's. Give the role one line in pg_hba.conf,
-- and set sslmode=verify-full for the relay, so that only this server receives the password.
-- For the grants, add --grant-relay ROLE and --grant-writer ROLE to this command.

reset search_path;
