-- Generated from outbox/sql. Do not edit.
-- Creates walpost's outbox table, unless it exists. Then "walpost init" creates the publication and the slot.
do $walpost__$ begin
do $walpost_$ begin if not exists (select where to_regclass('outbox_events') is not null) then
do $walpost$ begin if not exists (select from pg_namespace where nspname = 'walpost') then
create schema if not exists walpost;
end if; end $walpost$;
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
do $walpost$ begin if not exists (select from pg_proc where pronamespace = 'walpost'::regnamespace and proname = 'append_only' and pronargs = 0) then
create or replace function walpost.append_only() returns trigger language plpgsql set search_path = pg_catalog, pg_temp as $$
begin
  raise exception '%.% is append-only: % is refused', tg_table_schema, tg_table_name, lower(tg_op)
    using errcode = 'restrict_violation', hint = 'An event is a fact: write another one.';
end $$;
end if; end $walpost$;
create table "outbox_events" (
  seq               bigint generated always as identity,
  event_id          uuid primary key,
  aggregate_type    text not null,
  aggregate_id      text not null,
  aggregate_version bigint,
  event_type        text not null,
  schema_version    integer not null default 1,
  payload           jsonb not null,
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
  check (not jsonb_path_exists(payload, '$.** ? (@ >= 1e1000 || @ <= -1e1000).double()') and octet_length(payload::text) <= 12582912),
  constraint walpost_utf8 check (getdatabaseencoding() in ('UTF8', 'SQL_ASCII') or convert_to(concat(aggregate_id, event_type, payload, tenant_id, traceparent, tracestate, headers), 'UTF8') is not null)
);
create index on "outbox_events" using brin (created_at);
create unique index "outbox_events_versions" on "outbox_events" (aggregate_type, aggregate_id, aggregate_version) where aggregate_version is not null;
create trigger walpost_append_only before update on "outbox_events" for each row execute function walpost.append_only();
create trigger walpost_append_only_truncate before truncate on "outbox_events" for each statement execute function walpost.append_only();
alter table "outbox_events" enable always trigger walpost_append_only;
alter table "outbox_events" enable always trigger walpost_append_only_truncate;
do $walpost$ -- Default privileges must not open a new table or view to anonymous clients.
declare
  existing oid[] := nullif(current_setting('walpost.existing', true), '');
  command  text;
begin
  for command in
    with created as (select to_regclass(name)::oid as oid from unnest(array['"outbox_events"']) name except select unnest(existing))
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

do $walpost$ declare missing text; begin
  select string_agg(name, ', ') into missing
    from unnest('{event_id,aggregate_type,aggregate_id,aggregate_version,event_type,schema_version,payload,occurred_at,tenant_id,traceparent,tracestate,headers}'::text[]) name
   where not exists (select from pg_attribute where attrelid = 'outbox_events'::regclass and attname = name);
  if missing is not null then
    raise duplicate_table using message = format('the table %s exists, but has no column %s', 'outbox_events'::regclass, missing),
      hint = 'Rename the table, or add the columns.';
  end if;
end $walpost$;
end $walpost__$;
