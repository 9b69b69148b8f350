-- Generated from outbox/sql. Do not edit.
-- The tables that let a consumer apply each event once, version 16. Run this script in the database
-- that each consumer writes to, which need not be the outbox database. It is safe to run again.
--
-- The tables and functions go into the first schema of the search path, and need that path. After
--   set walpost.schema = 'inbox';
-- they go into that schema instead, which is created if it is missing, and work with any search path.
do $walpost_schema$
declare
  target       text := nullif(current_setting('walpost.schema', true), '');
  callers_path text := current_setting('search_path');
begin
  if target ~ '[''"$\\%{}]' or octet_length(target) > 63 then
    raise invalid_name using message = format('walpost cannot use the schema %I', target),
      hint = 'Choose a name of at most 63 bytes, without quotes, braces, backslashes, dollar signs or percent signs.';
  elsif target is not null then
    if to_regnamespace(quote_ident(target)) is null then
      execute format('create schema %I', target);
    end if;
    perform set_config('search_path', quote_ident(target), true);
  end if;
  execute replace($walpost_script$
do $walpost__$ declare callers_timeout text := current_setting('lock_timeout'); begin
-- A newer version's functions also serve older consumers.
if exists (select from pg_proc join pg_class on relnamespace = pronamespace
            where pg_class.oid = to_regclass('processed_events') and proname = 'walpost_version_17') then
  return;
end if;

-- While this script waits for a lock, it blocks all consumers. If it times out, run it again.
set local lock_timeout = '5s';

do $walpost$ begin
  if to_regclass('processed_events') is not null and (
       select count(*) < 3 or to_regclass('consumer_positions') is null from pg_attribute
        where attrelid = to_regclass('processed_events') and attname in ('consumer', 'event_id', 'processed_at')) then
    raise duplicate_table using message = 'the table processed_events exists, but was not created by walpost',
      hint = 'Rename the table, or use another schema: set a package''s option schema, or run this script with only that schema in the search_path. '
             'To carry its ids over, follow docs/reference/consumer-repairs.md before you start the consumer.';
  end if;
end $walpost$;

do $walpost_$ begin if not exists (select where to_regclass('processed_events') is not null) then
create table {schema}processed_events (
  consumer     text,
  event_id     uuid,
  processed_at timestamptz not null default clock_timestamp(),
  primary key (consumer, event_id)
);
create index on {schema}processed_events using brin (processed_at);
create table {schema}consumer_positions (
  consumer       text,
  aggregate_type text,
  aggregate_id   text,
  version        bigint not null,
  updated_at     timestamptz not null default now(),
  primary key (consumer, aggregate_type, aggregate_id)
) with (fillfactor = 70);
create table {schema}parked_events (
  seq               bigint generated always as identity,
  consumer          text,
  event_id          uuid,
  aggregate_type    text not null,
  aggregate_id      text not null,
  aggregate_version bigint,
  event_type        text not null,
  schema_version    integer not null,
  occurred_at       timestamptz,
  tenant_id         text,
  traceparent       text,
  tracestate        text,
  topic             text not null,
  kafka_partition   integer not null,
  kafka_offset      bigint not null,
  record_time       timestamptz,
  key               bytea,
  value             bytea,
  headers           jsonb not null default '[]',
  reason            text not null check (reason in ('gap', 'failed', 'crash', 'held', 'too_old')),
  error             text not null default '',
  attempts          integer not null default 0,
  parked_at         timestamptz not null default now(),
  resolved_at       timestamptz,
  resolved_by       text,
  resolution        text,
  primary key (consumer, event_id)
);
create index on {schema}parked_events (consumer, aggregate_type, aggregate_id, aggregate_version, seq) where resolved_at is null;
create table {schema}consumer_floors (
  consumer text primary key,
  floor    timestamptz not null
);
create table {schema}consumer_starts (
  consumer     text,
  topic        text,
  partition    integer,
  start_offset bigint not null,
  log_offset   bigint not null,
  tries        integer not null,
  updated_at   timestamptz not null default now(),
  primary key (consumer, topic, partition)
) with (fillfactor = 50);
do $walpost$ -- Default privileges must not open a new table or view to anonymous clients.
declare
  existing oid[] := nullif(current_setting('walpost.existing', true), '');
  command  text;
begin
  for command in
    with created as (select to_regclass(name)::oid as oid from unnest(array['{schema}processed_events', '{schema}consumer_positions', '{schema}parked_events', '{schema}consumer_floors', '{schema}consumer_starts']) name except select unnest(existing))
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

-- A running consumer locks its bookmark first, so any other order would deadlock.
lock table consumer_starts;

-- The remaining statements also upgrade outdated objects.
alter table {schema}parked_events add column if not exists next_attempt_at timestamptz not null default now() + interval '1 minute';
do $walpost$ begin
  perform set_config('walpost.existing', array(select to_regclass(name)::oid from unnest(array['{schema}consumer_groups', '{schema}consumer_health', '{schema}consumer_failures']) name)::text, false);
end $walpost$;
create table if not exists {schema}consumer_groups (
  consumer    text primary key,
  kafka_group text not null,
  since       timestamptz not null default now()
);
do $walpost$ -- Default privileges must not open a new table or view to anonymous clients.
declare
  existing oid[] := nullif(current_setting('walpost.existing', true), '');
  command  text;
begin
  for command in
    with created as (select to_regclass(name)::oid as oid from unnest(array['{schema}consumer_groups', '{schema}consumer_health', '{schema}consumer_failures']) name except select unnest(existing))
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
-- begun counts the attempts whose result is unknown.
alter table {schema}parked_events add column if not exists begun integer not null default 0;
-- The positions of aggregates whose events are older than the column positions may have been deleted.
do $$ begin
  lock table {schema}parked_events, {schema}consumer_floors in access exclusive mode; -- in the order of consumers
  alter table {schema}consumer_floors add column positions timestamptz;
  update {schema}consumer_floors set positions = floor;
exception when duplicate_column then
end $$;
-- Version 4 exists with and without this column.
alter table {schema}parked_events add column if not exists begun integer not null default 0;
-- failing and failing_since identify the event whose handler fails, so that a restart does not reset its timer.
alter table {schema}consumer_starts add column if not exists failing_since timestamptz, add column if not exists failing uuid;
-- walpost_event is a row of receive_record and retry_parked.
do $$ begin
  create type {schema}walpost_event as (
    outcome text, event_id uuid, event_type text, aggregate_type text, aggregate_id text, aggregate_version bigint, payload bytea,
    schema_version integer, occurred_at timestamptz, tenant_id text, traceparent text, tracestate text,
    header_names text[], header_values bytea[], topic text, key bytea, reason text
  );
exception when duplicate_object then
end $$;
create index if not exists parked_events_failed_idx on {schema}parked_events (consumer, next_attempt_at)
 where resolved_at is null and reason = 'failed';
-- next_offset is a copy of the group's offset, which outlives Kafka's. sample_offset and sample_checksum identify a record
-- that was read, and so reveal a recreated topic. workers is the crash guard's state for concurrent handlers.
alter table {schema}consumer_starts
  add column if not exists next_offset bigint,
  add column if not exists sample_offset bigint,
  add column if not exists sample_checksum bigint,
  add column if not exists workers jsonb;
create index if not exists parked_events_arrival_idx on {schema}parked_events (consumer, aggregate_type, aggregate_id, seq)
 where resolved_at is null;
create index if not exists parked_events_waiting_idx on {schema}parked_events (consumer, next_attempt_at)
 where resolved_at is null and reason in ('gap', 'held');
create index if not exists parked_events_stale_idx on {schema}parked_events (consumer, resolved_at) where resolution = 'stale';
-- This function is never called. It is created last, and so marks its version as complete.
create or replace function {schema}walpost_version_12() returns void language sql as '';
-- first_offset and first_checksum identify the first record that a consumer read, if it began after the partition's start.
-- It rewinds no further, because it cannot deduplicate the earlier records.
alter table {schema}consumer_starts
  add column if not exists first_offset bigint,
  add column if not exists first_checksum bigint;
-- This function is never called. It is created last, and so marks its version as complete.
create or replace function {schema}walpost_version_13() returns void language sql as '';
-- began_late is true if the partition's first bookmark was above offset 0, so the group may never read some aggregates' version 1.
alter table {schema}consumer_starts add column if not exists began_late boolean not null default false;
-- This function is never called. It is created last, and so marks its version as complete.
create or replace function {schema}walpost_version_14() returns void language sql as '';
-- This function is never called. It is created last, and so marks its version as complete.
create or replace function {schema}walpost_version_15() returns void language sql as '';
-- The stored rows meet the narrower check, so they are not read again.
alter table {schema}parked_events drop constraint if exists parked_events_reason_check,
  add constraint parked_events_reason_check check (reason in ('gap', 'failed', 'crash', 'held', 'too_old', 'unhandled')) not valid;
create index if not exists parked_events_unhandled_idx on {schema}parked_events (consumer, next_attempt_at)
 where resolved_at is null and reason = 'unhandled';
create index if not exists parked_events_ignored_idx on {schema}parked_events (consumer, resolved_at)
 where resolution = 'ignored' and reason = 'unhandled';
-- handlers has the seconds for which events still wait for a handler, by event type and aggregate type, as of handlers_at.
-- A repeated run takes no lock, because consumers read this table both before and after parked_events.
do $$ begin
  if not exists (select from pg_attribute where attname = 'handlers' and attrelid = (
                   select typrelid from pg_type where oid = pg_typeof(null::{schema}consumer_groups))) then
    alter table {schema}consumer_groups add column handlers jsonb not null default '{}', add column handlers_at timestamptz;
  end if;
end $$;
-- These functions cannot be replaced in place, because they have gained an argument or a column. Their callers need no change.
do $$
declare
  superseded regprocedure;
begin
  for superseded in
    select oid from pg_proc
     where pronamespace = (select typnamespace from pg_type where oid = pg_typeof(null::{schema}walpost_event))
       and proname in ('receive_one', 'receive_batch', 'retry_one', 'walpost_decide', 'walpost_receive', 'walpost_lock_next',
                       'walpost_decide_parked', 'walpost_release_up_to', 'walpost_retry', 'walpost_due')
       and proargnames[1] in ('consumer', 'for_consumer', 'e') and not proargnames && '{handlers,has_id,event_type}'
  loop
    execute format('drop function %s', superseded);
  end loop;
end $$;
-- walpost_valid_utf8 replaces the bytes that are not UTF-8 with U+FFFD: each byte, or each run of them.
-- Like all functions whose names begin with walpost_, it is a step of receive_record and its companions.
create or replace function {schema}walpost_valid_utf8(bytes bytea, each_byte boolean) returns bytea language sql strict as $$
  select decode(coalesce(string_agg(case when valid then hex else 'efbfbd' end, '' order by n), ''), 'hex')
    from (select n, hex, valid, lag(valid, 1, true) over (order by n) as follows_valid
            from regexp_matches(encode(bytes, 'hex'),
                   '(?:c[2-9a-f]|d.)[89ab].'
                   '|(?:e0[ab]|ed[89]|e[1-9abcef][89ab]).[89ab].'
                   '|(?:f0[9ab]|f[123][89ab]|f48).[89ab].[89ab].'
                   '|..', 'g') with ordinality as matches (m, n),
                 lateral (select m[1] as hex, m[1] !~ '^[89a-f].$' as valid) as token) as tokens
   where valid or each_byte or follows_valid
$$;
-- walpost_text converts any bytes to text. It drops NUL bytes, and replaces what is not UTF-8.
create or replace function {schema}walpost_text(bytes bytea) returns text language plpgsql strict as $$
begin
  return convert_from(bytes, 'UTF8');
exception
  when character_not_in_repertoire then
    bytes := decode(replace(replace(encode(bytes, 'escape'), '\\', '\134'), '\000', ''), 'escape');
    return {schema}walpost_text({schema}walpost_valid_utf8(bytes, each_byte => false));
  when untranslatable_character then -- the database's encoding lacks a character
    return encode(bytes, 'escape');
end $$;
-- walpost_key converts a name to text that fits into an index, or else returns the hash of the name's source.
create or replace function {schema}walpost_key(name bytea, source bytea, longest integer) returns text language plpgsql strict as $$
begin
  if length(name) <= longest then
    begin
      return convert_from(name, 'UTF8');
    exception when data_exception then -- the name is not text
    end;
  end if;
  return 'sha256:' || encode(sha256(source), 'hex');
end $$;
-- walpost_json_string decodes a JSON string, also one with NULs or lone surrogates, which PostgreSQL refuses.
-- It returns null for invalid JSON.
create or replace function {schema}walpost_json_string(quoted bytea) returns bytea language plpgsql strict as $$
declare
  literal text;
begin
  if encode(quoted, 'escape') ~ '^"[^"\\\x01-\x1f]*"$' then -- ASCII without escapes
    return substr(quoted, 2, length(quoted) - 2);
  end if;
  literal := convert_from({schema}walpost_valid_utf8(quoted, each_byte => true), 'UTF8')::json::text;
  literal := replace(literal, '\\', '\u005c'); -- every remaining backslash begins an escape
  -- Surrogate pairs are spelled with \U while the lone surrogates are replaced.
  literal := regexp_replace(literal, '\\u(d[89ab]..)\\u(d[c-f]..)', '\\U\1\\U\2', 'gi');
  literal := replace(regexp_replace(literal, '\\u[dD][89a-fA-F]..', '\\ufffd', 'g'), '\U', '\u');
  return (select string_agg(convert_to(part, 'UTF8'), '\x00'::bytea order by n)
            from json_array_elements_text(('[' || replace(literal, '\u0000', '","') || ']')::json) with ordinality as parts (part, n));
exception when data_exception or feature_not_supported then
  return null;
end $$;
-- walpost_json_payload returns the payload of {"schema": ..., "payload": ...} as it is spelled, and null for anything else.
create or replace function {schema}walpost_json_payload(envelope bytea) returns bytea language plpgsql strict as $$
declare
  masked text;
begin
  -- PostgreSQL's parser refuses some bytes and \u escapes, so they pass through it as % and three octal digits.
  masked := translate(replace(encode(envelope, 'escape'), '%', '\045'), '\', '%');
  masked := replace(replace(masked, '%%', '\'), '\\', '%134%134');
  masked := regexp_replace(masked, '\\(?=u[0-9a-fA-F]{4})', '%134', 'g');
  if strpos(masked, '%000') > 0 or array(select distinct json_object_keys(masked::json) order by 1) <> '{payload,schema}' then
    return null;
  end if;
  masked := masked::json -> 'payload';
  return decode(translate(replace(masked, '\', '%134'), '%', '\'), 'escape');
exception when data_exception or program_limit_exceeded then
  return null;
end $$;
-- walpost_unwrap takes a key or a header out of the JSON that a converter made of it. Other bytes are returned as they are.
create or replace function {schema}walpost_unwrap(bytes bytea) returns bytea language plpgsql strict as $$
declare
  payload bytea;
begin
  if substr(bytes, 1, 1) = '{' then
    payload := {schema}walpost_json_payload(bytes);
    bytes := case when payload = 'null' then '' else coalesce(payload, bytes) end;
  end if;
  if substr(bytes, 1, 1) = '"' then
    return coalesce({schema}walpost_json_string(bytes), bytes);
  end if;
  return bytes;
end $$;
-- walpost_find_header returns the first header with a value, trying the aliases in order. An empty value counts, and yields null.
create or replace function {schema}walpost_find_header(header_names text[], header_values bytea[], aliases text[])
returns bytea language plpgsql strict as $$
declare
  first bytea := header_values[array_position(header_names, aliases[1])];
  name  text;
  i     integer;
begin
  if substr(first, 1, 1) <> all ('{"{","\"",""}') then -- the relay's own headers need no search, and are not JSON
    return first;
  end if;
  foreach name in array aliases loop
    foreach i in array array_positions(header_names, name) loop
      if header_values[i] is not null then
        return nullif({schema}walpost_unwrap(header_values[i]), '');
      end if;
    end loop;
  end loop;
  return null;
end $$;
-- walpost_header is walpost_find_header, but the planner inlines it, so a missing header costs no call.
create or replace function {schema}walpost_header(header_names text[], header_values bytea[], aliases text[]) returns bytea language sql as $$
  select case when header_names && aliases then {schema}walpost_find_header(header_names, header_values, aliases) end
$$;
-- walpost_number reads a decimal number within the bounds, and returns null for anything else.
create or replace function {schema}walpost_number(bytes bytea, lowest bigint, highest bigint) returns bigint language plpgsql strict as $$
declare
  digits text := encode(bytes, 'escape');
begin
  if digits !~ '^\+?[0-9]+$' or length(ltrim(digits, '+0')) > 19 then
    return null;
  end if;
  return case when digits::numeric between lowest and highest then digits::bigint end;
end $$;
-- walpost_plain_time reads the relay's own spellings of a time, which need no captures. It returns null for other spellings,
-- and for 29 February, whose cast can fail.
create or replace function {schema}walpost_plain_time(spelled text) returns timestamptz language sql stable as $$
  select case when spelled ~ '^2[0-9]{3}-(?:(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31)'
                             '[T ](?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:\.[0-9]{1,6})?(?:Z|\+00)$'
               and spelled not like '%T%+00' then spelled::timestamptz end
$$;
-- walpost_time reads RFC 3339, PostgreSQL's own format, or Debezium's microseconds, and returns null for anything else.
-- A plain cast would also accept words such as "now", and depend on the session's time zone.
create or replace function {schema}walpost_time(bytes bytea) returns timestamptz language plpgsql strict as $$
declare
  spelled text := encode(bytes, 'escape');
  plain   timestamptz := {schema}walpost_plain_time(spelled);
  part    text[];
  clock   timestamp;
  shift   interval;
  micros  bigint;
begin
  if plain is not null then
    return plain;
  end if;
  part := regexp_match(spelled, '^(\d{4})-(\d\d)-(\d\d)(?:T| +)((?:[01]?\d|2[0-3]):[0-5]\d:[0-5]\d)(?:[.,](\d+))?'
                                '(?:Z|([+-])([01]\d|2[0-4])(?::([0-5]\d|60))?(?::([0-5]\d|60))?)$');
  if part is null or spelled ~ 'T.*[+-]..(:..:..)?$' then -- an offset of RFC 3339 has hours and minutes
    micros := {schema}walpost_number(bytes, 1000000000000001, 99999999999999999);
    return to_timestamp(micros / 1000000) + micros % 1000000 * interval '1 microsecond';
  end if;
  clock := make_date(coalesce(nullif(part[1]::integer, 0), -1), part[2]::integer, part[3]::integer)
           + concat(part[4], '.' || left(part[5], 6))::time;
  shift := concat('0', part[7], ' hours 0', part[8], ' minutes 0', part[9], ' seconds');
  clock := case part[6] when '-' then clock + shift else clock - shift end;
  return nullif(clock, '0001-01-01') at time zone 'UTC';
exception when data_exception then -- a day that the month lacks
  return null;
end $$;
-- walpost_dated returns the event with a backfill's row time in place of a missing occurred_at.
-- That time counts for the event's age, but is neither stored nor returned to the caller.
create or replace function {schema}walpost_dated(e {schema}parked_events, header_names text[], header_values bytea[])
returns {schema}parked_events language plpgsql as $$
begin
  if e.occurred_at is null and header_names @> '{walpost-row-time}' then
    e.occurred_at := {schema}walpost_time({schema}walpost_header(header_names, header_values, '{walpost-row-time}'));
  end if;
  return e;
end $$;
-- walpost_uuid reads a UUID: plain, without hyphens, in brackets or as a URN. It returns null for anything else.
create or replace function {schema}walpost_uuid(bytes bytea) returns uuid language plpgsql strict as $$
declare
  spelled text := encode(case length(bytes) when 38 then substr(bytes, 2, 36) else bytes end, 'escape');
begin
  if length(bytes) = 45 and lower(spelled collate "C") like 'urn:uuid:%' then
    spelled := substr(spelled, 10);
  end if;
  if spelled like '________-____-____-____-____________' then
    spelled := replace(spelled, '-', '');
  end if;
  if length(spelled) <> 32 or spelled ~ '[^0-9a-fA-F]' then
    return null;
  end if;
  return case spelled when repeat('0', 32) then repeat('f', 32) else spelled end::uuid; -- in Go, the nil UUID means no id
end $$;
-- walpost_hashed_id returns the UUID of version 8 that stands for an id that is not a UUID.
create or replace function {schema}walpost_hashed_id(aggregate_type text, aggregate_id text, id bytea) returns uuid language plpgsql strict as $$
declare
  part  bytea;
  parts bytea := '';
  hash  bytea;
begin
  foreach part in array array[convert_to(aggregate_type, 'UTF8'), convert_to(aggregate_id, 'UTF8'), id] loop
    parts := parts || int4send(length(part)) || part;
  end loop;
  hash := substr(sha256(parts), 1, 16);
  hash := set_byte(hash, 6, (get_byte(hash, 6) & 15) | 128);
  hash := set_byte(hash, 8, (get_byte(hash, 8) & 63) | 128);
  return encode(hash, 'hex')::uuid;
end $$;
-- walpost_escaped returns the first header of a name as text, in which NULs, backslashes and bytes above 127 are escaped.
create or replace function {schema}walpost_escaped(names text[], contents bytea[], name text) returns text language sql immutable as $$
  select encode(contents[array_position(names, name)], 'escape')
$$;
-- walpost_is_plain is true if an escaped value is not empty, has no escape, and does not begin as a converter's JSON does.
create or replace function {schema}walpost_is_plain(escaped text) returns boolean language sql immutable as $$
  select (ascii(escaped) <> all ('{0,34,123}'::integer[]) and strpos(escaped, chr(92)) = 0) is true
$$;
-- walpost_read_record reads a record as outbox.Parse does in Go. The row lacks the headers, which walpost_park adds.
-- The row of a tombstone without an id is null. The relay's own spellings are read with expressions that the planner inlines,
-- because a transaction's first call of another function costs as much as a query.
create or replace function {schema}walpost_read_record(
  consumer text, topic text, partition integer, "offset" bigint, key bytea, value bytea,
  names text[], contents bytea[], record_time timestamptz, any_id boolean
) returns {schema}parked_events language plpgsql as $$
declare
  e       {schema}parked_events;
  spelled text;
  id      bytea;
  kind    bytea;
  fault   text;
begin
  e.consumer := consumer;
  e.topic := topic;
  e.kafka_partition := partition;
  e.kafka_offset := "offset";
  e.key := key;
  e.value := value;
  e.record_time := case when isfinite(record_time) then record_time end;
  e.aggregate_type := {schema}walpost_escaped(names, contents, 'aggregate_type');
  if not {schema}walpost_is_plain(e.aggregate_type) or octet_length(e.aggregate_type) > 255 then
    kind := coalesce({schema}walpost_header(names, contents, '{aggregate_type,aggregateType,aggregatetype}'),
                     convert_to(regexp_replace(topic, '^.*?outbox\.event\.(?=.)', ''), 'UTF8'));
    e.aggregate_type := {schema}walpost_key(kind, kind, 255);
  end if;
  e.aggregate_id := encode(key, 'escape');
  if not {schema}walpost_is_plain(e.aggregate_id) or length(key) > 2048 then
    e.aggregate_id := coalesce({schema}walpost_key({schema}walpost_unwrap(key), key, 2048), '');
  end if;
  e.event_type := {schema}walpost_escaped(names, contents, 'event_type');
  if not {schema}walpost_is_plain(e.event_type) then
    e.event_type := coalesce({schema}walpost_text(
      {schema}walpost_header(names, contents, '{event_type,eventType,eventtype,type,ce_type,event-type}')), '');
  end if;
  spelled := {schema}walpost_escaped(names, contents, 'aggregate_version');
  if e.aggregate_id <> '' and octet_length(spelled) between 1 and 18 and ltrim(spelled, '0123456789') = '' then
    e.aggregate_version := nullif(spelled::bigint, 0);
  elsif e.aggregate_id <> '' then
    e.aggregate_version := {schema}walpost_number(
      {schema}walpost_header(names, contents, '{aggregate_version,aggregateVersion,aggregateversion}'), 1, 9223372036854775807);
  end if;
  e.schema_version := case when contents[array_position(names, 'schema_version')] = '1' then 1 else coalesce({schema}walpost_number(
    {schema}walpost_header(names, contents, '{schema_version,schemaVersion,schemaversion}'), 1, 2147483647), 1) end;
  spelled := {schema}walpost_escaped(names, contents, 'occurred_at');
  e.occurred_at := coalesce({schema}walpost_plain_time(spelled),
                            {schema}walpost_time({schema}walpost_header(names, contents, '{occurred_at,occurredAt,occurredat}')));
  e.tenant_id := nullif({schema}walpost_text({schema}walpost_header(names, contents, '{tenant_id,tenantId,tenant}')), '');
  e.traceparent := nullif({schema}walpost_text({schema}walpost_header(names, contents, '{traceparent}')), '');
  e.tracestate := nullif({schema}walpost_text({schema}walpost_header(names, contents, '{tracestate}')), '');
  spelled := {schema}walpost_escaped(names, contents, 'id');
  if spelled like '________-____-____-____-____________' and octet_length(replace(spelled, '-', '')) = 32 and spelled ~ '^[0-9a-f-]*$' then
    e.event_id := nullif(spelled::uuid, '00000000-0000-0000-0000-000000000000');
  end if;
  if e.event_id is null then
    id := {schema}walpost_header(names, contents, '{id}');
    if id is null and key is not null and value is null and array_dims(names) is not distinct from array_dims(contents) then
      return null;
    end if;
    e.event_id := coalesce({schema}walpost_uuid(id), case when any_id then {schema}walpost_hashed_id(e.aggregate_type, e.aggregate_id, id) end);
  end if;
  if num_nulls(e.event_id, topic, partition, "offset") = 0 and array_dims(names) = array_dims(contents) then
    return e;
  elsif topic is null or partition is null or "offset" is null then
    fault := 'its place is incomplete. Pass its topic, partition and offset';
  elsif array_dims(names) is distinct from array_dims(contents) then
    fault := 'header_names and header_values differ in length. Pass one value, or null, for each name';
  elsif id is null then
    fault := 'it has no id header, so it is not an event. Consume only outbox topics, or move the group''s offset past this record';
  else
    fault := format('its id "%s" is not a UUID. Pass any_id => true to accept such ids', encode(substr(id, 1, 60), 'escape'));
  end if;
  raise invalid_parameter_value using message = format('record at %s/%s offset %s: %s', topic, partition, "offset", fault);
end $$;
-- walpost_check_handlers refuses anything but an object that has an array of aggregate types for each event type.
create or replace function {schema}walpost_check_handlers(handlers jsonb) returns void language plpgsql as $$
begin
  if jsonb_typeof(handlers) is distinct from 'object' or handlers @? 'strict $.* ? (@.type() != "array")'
     or handlers @? 'strict $.*[*] ? (@.type() != "string")' then
    raise invalid_parameter_value using message = 'handlers must be a JSON object with an array of aggregate types for each event type',
      hint = 'Pass a value such as {"OrderPlaced": ["order"], "Paid": [""]}, in which "" stands for any aggregate type.';
  end if;
end $$;
-- store_handlers makes the events of an instance's handlers wait for a handler for the next keep, and charges the time since
-- the last call to the other stored types. A long pause is not charged, because no instance may have been running.
-- An expired type is kept for a day, so that its ignored events can be reported.
create or replace function {schema}store_handlers(consumer text, kafka_group text, handlers jsonb, keep interval default '5 minutes')
returns void language plpgsql as $$
#variable_conflict use_variable
declare
  longest_pause constant interval := '2 minutes';
  remembered    constant numeric := 24 * 60 * 60;
  stored        jsonb;
  pause         interval;
begin
  perform {schema}walpost_check_handlers(handlers);
  if (btrim(consumer) <> '' and octet_length(consumer) <= 255 and kafka_group <> '' and keep >= '0') is not true then
    raise invalid_parameter_value using message = 'store_handlers needs a consumer''s name of 1 to 255 bytes, a group, and a keep that is not negative';
  end if;
  insert into {schema}consumer_groups (consumer, kafka_group) values (consumer, kafka_group) on conflict do nothing;
  select g.handlers, greatest(now() - g.handlers_at, '0') into stored, pause
    from {schema}consumer_groups g where g.consumer = consumer for update;
  update {schema}consumer_groups g set handlers_at = greatest(g.handlers_at, now()), handlers = (
    with former as (
      select types.key as event_type, aggregates.key as aggregate_type,
             aggregates.value::numeric - case when pause > longest_pause then 0 else extract(epoch from pause) end as seconds
        from jsonb_each(stored) types, jsonb_each(types.value) aggregates
    ), renewed as (
      select distinct types.key as event_type, aggregate_type, extract(epoch from keep) as seconds
        from jsonb_each(handlers) types, jsonb_array_elements_text(types.value) aggregate_type
    ), merged as (
      select event_type, jsonb_object_agg(aggregate_type, coalesce(renewed.seconds, former.seconds)) as aggregates
        from former full join renewed using (event_type, aggregate_type)
       where coalesce(renewed.seconds, former.seconds) > -remembered group by event_type
    )
    select coalesce(jsonb_object_agg(event_type, aggregates), '{}') from merged)
   where g.consumer = consumer;
end $$;
-- walpost_has_handler is true if an instance's handlers include one for the event. A caller that passes none takes every event.
create or replace function {schema}walpost_has_handler(handlers jsonb, event_type text, aggregate_type text)
returns boolean language sql immutable as $$
  select handlers is null or (handlers -> event_type ?| array['', aggregate_type]) is true
$$;
-- walpost_seconds_left returns for how long an event waits for a handler, by the column consumer_groups.handlers.
-- The result is not positive if the event's type has expired, and null if it is not stored.
create or replace function {schema}walpost_seconds_left(stored jsonb, event_type text, aggregate_type text)
returns numeric language sql immutable as $$
  select greatest((stored -> event_type -> '')::numeric, (stored -> event_type -> aggregate_type)::numeric)
$$;
-- walpost_type_state returns handled if some instance has lately had a handler for the event, retired if one had
-- within the last day, and otherwise unknown.
create or replace function {schema}walpost_type_state(consumer text, event_type text, aggregate_type text)
returns text language plpgsql stable as $$
#variable_conflict use_variable
declare
  seconds numeric;
begin
  select {schema}walpost_seconds_left(g.handlers, event_type, aggregate_type) into seconds
    from {schema}consumer_groups g where g.consumer = consumer;
  return case when seconds > 0 then 'handled' when seconds <= 0 then 'retired' else 'unknown' end;
end $$;
-- walpost_decide_handler decides on an event that is next in its aggregate: apply, ignored, or unhandled if another instance
-- has its handler. An event without a type, or one that has failed, is never ignored: the caller fails it.
create or replace function {schema}walpost_decide_handler(e {schema}parked_events, handlers jsonb) returns text language plpgsql as $$
begin
  if {schema}walpost_has_handler(handlers, e.event_type, e.aggregate_type) then
    return 'apply';
  end if;
  perform {schema}walpost_check_handlers(handlers); -- a malformed list must not cause events to be ignored
  if {schema}walpost_type_state(e.consumer, e.event_type, e.aggregate_type) = 'handled' then
    return 'unhandled';
  end if;
  return case when e.event_type = '' or e.attempts > 0 or e.reason = 'failed' then 'apply' else 'ignored' end;
end $$;
-- walpost_await_handler leaves a parked event to the instances that have its handler.
create or replace function {schema}walpost_await_handler(e {schema}parked_events) returns void language plpgsql as $$
begin
  update {schema}parked_events set reason = 'unhandled', next_attempt_at = now() where consumer = e.consumer and event_id = e.event_id;
end $$;
-- walpost_result returns the row that the caller gets for an event. The reason of an event that has ever failed is failed,
-- also after a repair has changed the stored one.
create or replace function {schema}walpost_result(outcome text, e {schema}parked_events, header_names text[], header_values bytea[])
returns {schema}walpost_event language sql immutable as $$
  select row(outcome, e.event_id, e.event_type, e.aggregate_type, e.aggregate_id, e.aggregate_version, e.value,
    e.schema_version, e.occurred_at, e.tenant_id, e.traceparent, e.tracestate,
    coalesce(header_names, '{}'), coalesce(header_values, '{}'), e.topic, e.key,
    case when e.attempts > 0 then 'failed' else e.reason end)::{schema}walpost_event
$$;
-- walpost_check_call refuses an invalid consumer name, and an isolation level that hides what other instances commit.
create or replace function {schema}walpost_check_call(consumer text) returns void language plpgsql as $$
begin
  if consumer is null or btrim(consumer) = '' or octet_length(consumer) > 255 then
    raise invalid_parameter_value using message = 'the consumer''s name must have 1 to 255 bytes';
  end if;
  if current_setting('transaction_isolation') <> 'read committed' then
    raise feature_not_supported using message = 'the consumer''s functions need the isolation level read committed';
  end if;
end $$;
-- walpost_event_time returns the time from which an event's age is counted. An id of version 7 begins with its time in milliseconds.
create or replace function {schema}walpost_event_time(e {schema}parked_events, replayed boolean) returns timestamptz language sql stable as $$
  select case when substr(e.event_id::text, 15, 1) = '7'
              then to_timestamp(('x' || replace(left(e.event_id::text, 13), '-', ''))::bit(48)::bigint / 1000.0)
              else coalesce(e.occurred_at, case when not replayed then e.record_time end, '-infinity') end
$$;
-- walpost_is_too_old is true if a sweep may have deleted the row that would show the event as applied.
create or replace function {schema}walpost_is_too_old(e {schema}parked_events, replayed boolean) returns boolean language plpgsql as $$
declare
  bound timestamptz;
begin
  select case when e.aggregate_version is null then floor else positions end into bound
    from {schema}consumer_floors where consumer = e.consumer;
  if bound is null then
    return false;
  end if;
  return {schema}walpost_event_time(e, replayed) < bound;
end $$;
-- walpost_lock_position locks the position of the event's aggregate, and returns its version.
-- An aggregate without a position gets the initial one, unless that is null.
create or replace function {schema}walpost_lock_position(e {schema}parked_events, initial bigint) returns bigint language plpgsql as $$
declare
  reached bigint;
begin
  if initial is null then
    select version into reached from {schema}consumer_positions
     where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id) for update;
  else
    insert into {schema}consumer_positions as p (consumer, aggregate_type, aggregate_id, version)
    values (e.consumer, e.aggregate_type, e.aggregate_id, initial)
    on conflict (consumer, aggregate_type, aggregate_id) do update set version = p.version
    returning version into reached;
  end if;
  return reached;
end $$;
-- walpost_check_start refuses an aggregate's first event in a partition that the group began above offset 0, if that event would
-- wait for version 1. A consumer without any position refuses version 1 too, so that the question comes with its deployment.
create or replace function {schema}walpost_check_start(e {schema}parked_events) returns void language plpgsql as $$
begin
  perform from {schema}consumer_starts where (consumer, topic, partition) = (e.consumer, e.topic, e.kafka_partition) and began_late;
  if not found then
    return;
  end if;
  if e.aggregate_version > 1 or not exists (select from {schema}consumer_positions where consumer = e.consumer) then
    raise sqlstate 'WP002' using
      message = format('record at %s/%s offset %s: the group began this partition above offset 0, '
                       'so the version 1 of older aggregates may never arrive', e.topic, e.kafka_partition, e.kafka_offset),
      hint = 'Set from_beginning to false to begin each aggregate at the first version that arrives, '
             'or to true to park its events until version 1 arrives.';
  end if;
end $$;
-- walpost_follows_unversioned is true if the earliest parked event of e's aggregate has no version. It then locks that event,
-- and so waits for an instance that is releasing the aggregate.
create or replace function {schema}walpost_follows_unversioned(e {schema}parked_events) returns boolean language plpgsql as $$
declare
  unversioned boolean;
begin
  select aggregate_version is null into unversioned from {schema}parked_events
   where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
     and resolved_at is null and reason <> 'too_old' order by seq limit 1;
  if unversioned then
    select aggregate_version is null into unversioned from {schema}parked_events
     where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
       and resolved_at is null and reason <> 'too_old' order by seq limit 1 for share;
  end if;
  return unversioned is true;
end $$;
-- walpost_decide_versioned decides on an event with a version and a new id: apply, stale, parked, too_old, held or gap.
-- An aggregate's first version is held behind an event without one, which may be its version 0.
create or replace function {schema}walpost_decide_versioned(e {schema}parked_events, parked_as text, replayed boolean, from_beginning boolean)
returns text language plpgsql as $$
declare
  held    boolean := false;
  reached bigint;
begin
  if e.aggregate_version = 1 then -- parked rows are locked before the position
    held := {schema}walpost_follows_unversioned(e);
  end if;
  reached := {schema}walpost_lock_position(e, null);
  if parked_as <> 'gap' then
    return case when reached >= e.aggregate_version then 'stale' else 'parked' end;
  end if;
  if reached is null then
    if from_beginning is null then
      perform {schema}walpost_check_start(e);
    end if;
    if from_beginning is not false and e.aggregate_version > 1 then
      reached := {schema}walpost_lock_position(e, 0);
    elsif {schema}walpost_is_too_old(e, replayed) then
      return 'too_old';
    else
      if e.aggregate_version > 1 then
        held := {schema}walpost_follows_unversioned(e);
      end if;
      reached := {schema}walpost_lock_position(e, e.aggregate_version - 1);
    end if;
  end if;
  return case when reached >= e.aggregate_version then 'stale' when reached < e.aggregate_version - 1 then 'gap'
              when held and parked_as is null then 'held' else 'apply' end;
end $$;
-- walpost_decide_unversioned decides on an event without a version and with a new id: apply, parked, too_old or held.
create or replace function {schema}walpost_decide_unversioned(e {schema}parked_events, parked_as text, replayed boolean)
returns text language plpgsql as $$
begin
  if parked_as is not null then
    return 'parked';
  elsif {schema}walpost_is_too_old(e, replayed) then
    return 'too_old';
  elsif e.aggregate_id = '' then
    return 'apply';
  end if;
  perform from {schema}parked_events -- the lock waits for an instance that is releasing the aggregate
   where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
     and resolved_at is null and reason <> 'too_old' order by aggregate_version, seq limit 1 for share;
  return case when found then 'held' else 'apply' end;
end $$;
-- walpost_decide_known decides on an event whose id was applied: duplicate, parked or reused.
-- If its version is the aggregate's next, then another event had the id.
create or replace function {schema}walpost_decide_known(e {schema}parked_events, parked_as text, from_beginning boolean)
returns text language plpgsql as $$
declare
  reached bigint;
begin
  select version into reached from {schema}consumer_positions
   where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id);
  if coalesce(reached, case when from_beginning is not false then 0 end) = e.aggregate_version - 1 then
    perform {schema}walpost_lock_position(e, 0);
    return case when parked_as is null then 'reused' else 'parked' end;
  end if;
  return 'duplicate';
end $$;
-- walpost_decide decides on a delivered event, and records its id if the verdict is apply. parked_as is the reason for
-- which the event is parked already. The order of the locks is: the parked row, the id, the position.
-- has_id says that the caller has found no parked row, and has just recorded the id.
create or replace function {schema}walpost_decide(
  e {schema}parked_events, header_names text[], from_beginning boolean, has_id boolean default false, out verdict text, out parked_as text
) language plpgsql as $$
declare
  replayed boolean := header_names @> '{walpost-replay}';
  is_new   boolean := has_id;
begin
  if not has_id then
    perform from {schema}parked_events where consumer = e.consumer and event_id = e.event_id for update;
    insert into {schema}processed_events (consumer, event_id) values (e.consumer, e.event_id) on conflict do nothing;
    is_new := found;
  end if;
  -- The insert has waited for any other instance with this event, which may have parked it.
  select case when resolved_at is null then reason end into parked_as
    from {schema}parked_events where consumer = e.consumer and event_id = e.event_id;
  if not is_new then
    verdict := {schema}walpost_decide_known(e, parked_as, from_beginning);
  elsif e.aggregate_version is null then
    verdict := {schema}walpost_decide_unversioned(e, parked_as, replayed);
  else
    verdict := {schema}walpost_decide_versioned(e, parked_as, replayed, from_beginning);
  end if;
  if is_new and verdict <> 'apply' then
    delete from {schema}processed_events where consumer = e.consumer and event_id = e.event_id;
  end if;
end $$;
-- walpost_park stores an event for e.reason, unless it is parked already.
create or replace function {schema}walpost_park(e {schema}parked_events, header_names text[], header_values bytea[])
returns void language plpgsql as $$
begin
  delete from {schema}parked_events -- a decision on an old event stands when the event is replayed
   where consumer = e.consumer and event_id = e.event_id and resolved_at is not null and (e.reason <> 'too_old' or resolution = 'stale');
  select jsonb_agg(jsonb_build_object('k', name, 'v', replace(encode(content, 'base64'), chr(10), '')) order by n) into e.headers
    from unnest(header_names, header_values) with ordinality as header (name, content, n);
  insert into {schema}parked_events (consumer, event_id, aggregate_type, aggregate_id, aggregate_version, event_type, schema_version,
    occurred_at, tenant_id, traceparent, tracestate, topic, kafka_partition, kafka_offset, record_time, key, value, headers,
    reason, error, next_attempt_at)
  values (e.consumer, e.event_id, e.aggregate_type, e.aggregate_id, e.aggregate_version, e.event_type, e.schema_version,
    e.occurred_at, e.tenant_id, e.traceparent, e.tracestate, e.topic, e.kafka_partition, e.kafka_offset, e.record_time, e.key, e.value, e.headers,
    e.reason, coalesce(e.error, ''), coalesce(e.next_attempt_at, now() + interval '1 minute'))
  on conflict do nothing;
end $$;
-- walpost_resolve records the outcome of a parked event. An ignored event whose type had a handler gets the reason unhandled,
-- also if it has only waited for an earlier event.
create or replace function {schema}walpost_resolve(e {schema}parked_events, outcome text) returns void language plpgsql as $$
begin
  update {schema}parked_events
     set resolved_at = now(), resolved_by = session_user, resolution = case outcome when 'apply' then 'applied' else outcome end,
         reason = case when outcome = 'ignored' and {schema}walpost_type_state(consumer, event_type, aggregate_type) = 'retired'
                       then 'unhandled' else reason end
   where consumer = e.consumer and event_id = e.event_id;
end $$;
-- walpost_keep_stale stores a stale event as a resolved row, unless it has a row or a sweep may have deleted its id.
create or replace function {schema}walpost_keep_stale(e {schema}parked_events, header_names text[], header_values bytea[])
returns void language plpgsql as $$
declare
  by_id {schema}parked_events := {schema}walpost_dated(e, header_names, header_values);
begin
  by_id.aggregate_version := null; -- selects the floor of the ids
  if {schema}walpost_is_too_old(by_id, header_names @> '{walpost-replay}')
     or exists (select from {schema}parked_events where consumer = e.consumer and event_id = e.event_id) then
    return;
  end if;
  e.reason := 'gap';
  perform {schema}walpost_park(e, header_names, header_values);
  perform {schema}walpost_resolve(e, 'stale');
end $$;
-- walpost_receive decides on a record's event, stores the result, and returns the record's row.
create or replace function {schema}walpost_receive(
  e {schema}parked_events, header_names text[], header_values bytea[], from_beginning boolean,
  handlers jsonb default null, has_id boolean default false
) returns {schema}walpost_event language plpgsql as $$
declare
  decision record;
begin
  if e.event_id is null then
    return {schema}walpost_result('tombstone', e, null, null);
  end if;
  decision := {schema}walpost_decide({schema}walpost_dated(e, header_names, header_values), header_names, from_beginning, has_id);
  if decision.verdict = 'apply' and not {schema}walpost_has_handler(handlers, e.event_type, e.aggregate_type) then
    if decision.parked_as is not null then
      select attempts into e.attempts from {schema}parked_events where consumer = e.consumer and event_id = e.event_id;
    end if;
    decision.verdict := {schema}walpost_decide_handler(e, handlers);
  end if;
  if decision.verdict in ('apply', 'ignored') and e.aggregate_version is not null then
    update {schema}consumer_positions p set version = e.aggregate_version, updated_at = now()
     where (p.consumer, p.aggregate_type, p.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id);
  end if;
  if decision.verdict in ('apply', 'ignored', 'stale', 'duplicate') then
    if decision.parked_as is not null and decision.verdict <> 'duplicate' then
      perform {schema}walpost_resolve(e, decision.verdict);
      select reason, attempts into e.reason, e.attempts from {schema}parked_events where consumer = e.consumer and event_id = e.event_id;
    elsif decision.verdict = 'stale' then
      perform {schema}walpost_keep_stale(e, header_names, header_values);
    end if;
    return {schema}walpost_result(decision.verdict, e, header_names, header_values);
  end if;
  e.reason := coalesce(decision.parked_as, decision.verdict);
  if decision.verdict = 'reused' then
    e.reason := 'failed';
    e.error := 'another event had this id, and was applied';
    e.next_attempt_at := 'infinity';
  end if;
  perform {schema}walpost_park(e, header_names, header_values);
  if decision.verdict = 'unhandled' then
    delete from {schema}processed_events where consumer = e.consumer and event_id = e.event_id;
    perform {schema}walpost_await_handler(e);
    e.reason := 'unhandled';
  end if;
  return {schema}walpost_result('gap', e, header_names, header_values);
end $$;
-- walpost_may_release is true if the aggregate of a received event has unresolved parked events. It then takes the lock
-- that their release needs.
create or replace function {schema}walpost_may_release(e {schema}parked_events, outcome text) returns boolean language plpgsql as $$
begin
  perform from {schema}parked_events
   where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id) and resolved_at is null
   order by aggregate_version, seq limit 1;
  if not found then
    return false;
  elsif outcome <> 'gap' then -- an event that is parked unblocks nothing
    perform pg_advisory_xact_lock_shared({schema}walpost_postpone_lock(e.consumer));
  end if;
  return true;
end $$;
-- receive_record returns a record's event, and then the parked events that it releases. A tombstone without an id has no row.
-- The caller applies the rows whose outcome is apply, in order and in the same transaction.
-- A session keeps its plans, so a sequential scan that was chosen for a nearly empty table would later read every parked event.
create or replace function {schema}receive_record(
  consumer text, topic text, partition integer, "offset" bigint, key bytea, value bytea,
  header_names text[], header_values bytea[], record_time timestamptz,
  from_beginning boolean default true, any_id boolean default false
) returns setof {schema}walpost_event language plpgsql rows 1 set jit = off set enable_seqscan = off as $$
declare
  e        {schema}parked_events;
  received {schema}walpost_event;
begin
  perform {schema}walpost_check_call(consumer);
  e := {schema}walpost_read_record(consumer, topic, partition, "offset", key, value, header_names, header_values, record_time, any_id);
  received := {schema}walpost_receive(e, header_names, header_values, from_beginning);
  if received.outcome = 'tombstone' then
    return;
  end if;
  received.reason := case received.outcome when 'gap' then received.reason end;
  return next received;
  if {schema}walpost_may_release(e, received.outcome) then
    return query select * from {schema}walpost_release(e, retrying => false);
  end if;
end $$;
-- park_record records that the handler failed on an event, and schedules the next attempt. The caller has rolled back, and
-- afterwards repeats its call of receive_record or retry_parked. The record is needed only for an event that is not parked yet.
create or replace function {schema}park_record(
  consumer text, event_id uuid, why text,
  topic text default null, partition integer default null, "offset" bigint default null, key bytea default null, value bytea default null,
  header_names text[] default null, header_values bytea[] default null, record_time timestamptz default null,
  from_beginning boolean default true, any_id boolean default false
) returns void language plpgsql set jit = off set enable_seqscan = off as $$
#variable_conflict use_variable
declare
  first_wait constant interval := '5 seconds';
  e          {schema}parked_events;
begin
  perform {schema}walpost_check_call(consumer);
  if exists (select from {schema}processed_events p
              where p.consumer = consumer and p.event_id = event_id and p.xmin = pg_current_xact_id_if_assigned()::xid) then
    raise invalid_transaction_state using message = format('this transaction records event %s as applied. Roll it back first', event_id);
  end if;
  if topic is not null then
    e := {schema}walpost_read_record(consumer, topic, partition, "offset", key, value, header_names, header_values, record_time, any_id);
  end if;
  if e.event_id = event_id then
    if ({schema}walpost_decide({schema}walpost_dated(e, header_names, header_values), header_names, from_beginning)).verdict
       in ('apply', 'gap', 'held') then
      delete from {schema}processed_events p where p.consumer = consumer and p.event_id = event_id;
      e.reason := 'failed';
      perform {schema}walpost_park(e, header_names, header_values);
    end if;
  elsif not exists (select from {schema}parked_events p where p.consumer = consumer and p.event_id = event_id) then
    raise no_data_found using message = format('consumer %s has not parked event %s. Pass the event''s record too', consumer, event_id);
  end if;
  update {schema}parked_events p -- finds no row if another instance has applied the event meanwhile
     set reason = 'failed', error = left(coalesce(why, ''), 2000), attempts = p.attempts + 1, begun = 0,
         next_attempt_at = now() + least(first_wait * 2 ^ least(p.attempts, 10), greatest(now() - p.parked_at, first_wait), interval '1 hour')
   where p.consumer = consumer and p.event_id = event_id and p.reason in ('gap', 'held', 'failed', 'unhandled')
     and (p.resolved_at is null) is true; -- rules out the partial indexes, which look empty while the statistics are stale
end $$;
-- walpost_obstacles has a row if walpost_decide might not apply an event although it is new and next: it is parked, its aggregate has
-- a parked event, or it begins an aggregate whose position may have been swept or whose start is in question. The planner inlines it.
create or replace function {schema}walpost_obstacles(e {schema}parked_events, from_beginning boolean) returns setof boolean language sql stable as $$
  select true
   where exists (select from {schema}parked_events p where p.consumer = e.consumer and p.event_id = e.event_id offset 0)
      or e.aggregate_id <> '' and exists (
           select from {schema}parked_events p
            where (p.consumer, p.aggregate_type, p.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id) and p.resolved_at is null offset 0)
      or e.aggregate_version = 1 and (
           exists (select from {schema}consumer_floors f where f.consumer = e.consumer and f.positions is not null offset 0)
           or from_beginning is null and exists (
                select from {schema}consumer_starts s
                 where (s.consumer, s.topic, s.partition) = (e.consumer, e.topic, e.kafka_partition) and s.began_late offset 0))
$$;
-- walpost_claim_plain is the short path of walpost_decide for an event with a version. It records the id if the event is new and
-- not parked, and then the version if that is the next. It returns what it has recorded: nothing, id or both.
-- It looks for parked events again after the insert, which may have waited for an instance that has parked this one.
create or replace function {schema}walpost_claim_plain(e {schema}parked_events, from_beginning boolean) returns text language plpgsql as $$
begin
  insert into {schema}processed_events (consumer, event_id) select e.consumer, e.event_id
   where not exists (select from {schema}parked_events where consumer = e.consumer and event_id = e.event_id) on conflict do nothing;
  if not found then
    return 'nothing';
  elsif e.aggregate_version > 1 then
    update {schema}consumer_positions set version = e.aggregate_version, updated_at = now()
     where (consumer, aggregate_type, aggregate_id, version) = (e.consumer, e.aggregate_type, e.aggregate_id, e.aggregate_version - 1)
       and not exists (select from {schema}parked_events where consumer = e.consumer and event_id = e.event_id);
  else
    insert into {schema}consumer_positions (consumer, aggregate_type, aggregate_id, version)
    select e.consumer, e.aggregate_type, e.aggregate_id, 1 where not exists (select from {schema}walpost_obstacles(e, from_beginning))
    on conflict do nothing;
  end if;
  return case when found then 'both' else 'id' end;
end $$;
-- walpost_claim_batch is walpost_claim_plain for all events of a batch, of which none is a replay. It records all or nothing, and
-- nothing if one of their aggregates has a parked event. Each position advances by its number of events, and must then be at their last version.
create or replace function {schema}walpost_claim_batch(events {schema}parked_events[], from_beginning boolean) returns boolean language plpgsql as $$
declare
  claimed bigint;
  is_next boolean;
begin
  insert into {schema}processed_events (consumer, event_id) select e.consumer, e.event_id from unnest(events) e
   where not exists (select from {schema}parked_events p where p.consumer = e.consumer and p.event_id = e.event_id offset 0)
  on conflict do nothing;
  get diagnostics claimed = row_count;
  if claimed < cardinality(events) then
    raise sqlstate 'WP003';
  end if;
  with numbered as (
    select consumer, aggregate_type, aggregate_id, aggregate_version,
           aggregate_version - row_number() over (partition by aggregate_type, aggregate_id order by ordinality) as expected
      from unnest(events) with ordinality where aggregate_version is not null
  ), runs as (
    select consumer, aggregate_type, aggregate_id, count(*) as length,
           case when min(expected) = max(expected) then max(aggregate_version) end as last_version
      from numbered group by aggregate_type, aggregate_id, consumer
  ), moved as (
    insert into {schema}consumer_positions as p (consumer, aggregate_type, aggregate_id, version)
    select consumer, aggregate_type, aggregate_id, length from runs order by aggregate_type, aggregate_id
    on conflict (consumer, aggregate_type, aggregate_id) do update set version = p.version + excluded.version, updated_at = now()
    returning aggregate_type, aggregate_id, version
  )
  select not exists (select aggregate_type, aggregate_id, last_version from runs except select * from moved) into is_next;
  if not is_next or exists (
       select from unnest(events) e, {schema}walpost_obstacles(e, from_beginning)
       union all
       select from {schema}consumer_floors f, unnest(events) e
        where f.consumer = events[1].consumer and e.aggregate_version is null and {schema}walpost_event_time(e, false) < f.floor) then
    raise sqlstate 'WP003';
  end if;
  return true;
exception when sqlstate 'WP003' or numeric_value_out_of_range then -- undoes the writes
  return false;
end $$;
-- walpost_is_first_version is true for a parked event that begins its aggregate's versions, and so waits while the aggregate's
-- earliest parked event has no version. No other version is ever held. continue_at ends the wait by setting the reason gap.
create or replace function {schema}walpost_is_first_version(version bigint, reason text) returns boolean language sql immutable as $$
  select reason = 'held' or version = 1 and reason <> 'gap'
$$;
-- walpost_lock_next locks the next parked event of e's aggregate, or returns null if that is not ready or another instance has it.
-- An event without a version follows all that were parked before it; the others follow only lower versions, except the first.
-- from_seq and from_version skip the events of either kind that this transaction has released.
create or replace function {schema}walpost_lock_next(
  e {schema}parked_events, retrying boolean, from_seq bigint, from_version bigint, handlers jsonb default null
) returns {schema}parked_events language plpgsql as $$
declare
  candidates uuid[];
  candidate  uuid;
  head       {schema}parked_events;
begin
  if e.aggregate_id = '' then -- events without a key do not wait for each other
    candidates := array[e.event_id];
  else
    with waiting as not materialized (
      select event_id, aggregate_version, reason, seq from {schema}parked_events
       where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
         and resolved_at is null and reason <> 'too_old'
    ), unversioned as (
      select * from waiting where aggregate_version is null and seq >= from_seq order by aggregate_version, seq limit 1
    ), earliest as (
      select event_id from unversioned where seq = (select seq from waiting where seq >= from_seq order by seq limit 1)
    ), lowest as (
      select * from waiting where aggregate_version >= from_version order by aggregate_version, seq limit 1
    )
    select array[
      (select event_id from earliest),
      (select event_id from lowest where not ({schema}walpost_is_first_version(aggregate_version, reason) and exists (select from earliest)))
    ] into candidates;
  end if;
  foreach candidate in array array_remove(candidates, null) loop
    select * into head from {schema}parked_events where consumer = e.consumer and event_id = candidate for update skip locked;
    continue when not found or head.resolved_at is not null;
    if head.reason in ('gap', 'held') then
      return head;
    elsif retrying and head.next_attempt_at <= now() and (head.reason = 'failed' or head.reason = 'unhandled' and handlers is not null) then
      continue when {schema}walpost_decide_handler(head, handlers) = 'unhandled';
      return head;
    end if;
  end loop;
  return null;
end $$;
-- walpost_decide_parked decides on an aggregate's next parked event: apply, ignored, duplicate, stale, unhandled, or gap
-- if it must go on waiting. It records the id of an event that is to be applied or ignored.
create or replace function {schema}walpost_decide_parked(e {schema}parked_events, reached bigint, handlers jsonb default null)
returns text language plpgsql as $$
declare
  verdict text;
begin
  if reached < e.aggregate_version - 1 then
    return 'gap';
  elsif reached >= e.aggregate_version then
    perform from {schema}processed_events where consumer = e.consumer and event_id = e.event_id;
    return case when found then 'duplicate' else 'stale' end;
  end if;
  verdict := {schema}walpost_decide_handler(e, handlers);
  if verdict = 'unhandled' then
    return verdict;
  end if;
  insert into {schema}processed_events (consumer, event_id) values (e.consumer, e.event_id) on conflict do nothing;
  if found then
    return verdict;
  elsif e.aggregate_version is null then
    return 'duplicate';
  end if;
  -- A reused id waits until continue_at sets the reason gap, which can then turn into unhandled.
  return case when e.reason in ('gap', 'unhandled') then verdict else 'gap' end;
end $$;
-- walpost_release_up_to resolves and returns the parked events of e's aggregate in order, as far as they are ready. After room
-- events or 16 MiB, which the caller holds in memory, the next event only becomes due, and its row has that outcome.
create or replace function {schema}walpost_release_up_to(e {schema}parked_events, retrying boolean, room integer, handlers jsonb default null)
returns setof {schema}walpost_event language plpgsql as $$
declare
  head         {schema}parked_events;
  outcome      text;
  reached      bigint;
  from_seq     bigint := 0;
  from_version bigint := 0;
  released     integer := 0;
  bytes        bigint := 0;
begin
  loop
    head := {schema}walpost_lock_next(e, retrying, from_seq, from_version, handlers);
    exit when head.event_id is null;
    if head.aggregate_version is null then
      from_seq := head.seq;
    else
      from_version := head.aggregate_version;
      reached := coalesce(reached, {schema}walpost_lock_position(e, null), {schema}walpost_lock_position(e, from_version - 1));
    end if;
    if released = room or bytes >= 16 * 1024 * 1024 then
      exit when reached < head.aggregate_version - 1;
      update {schema}parked_events set next_attempt_at = now() where consumer = e.consumer and event_id = head.event_id;
      head.value := null;
      return next {schema}walpost_result('due', head, null, null);
      exit;
    end if;
    released := released + 1;
    bytes := bytes + coalesce(octet_length(head.key), 0) + coalesce(octet_length(head.value), 0) + octet_length(head.headers::text);
    outcome := {schema}walpost_decide_parked(head, reached, handlers);
    exit when outcome = 'gap';
    if outcome = 'unhandled' then
      perform {schema}walpost_await_handler(head);
      head.reason := outcome;
      head.attempts := 0; -- the row names the reason for which the event stays parked
      return next {schema}walpost_result('gap', head, null, null);
      exit;
    end if;
    reached := greatest(reached, head.aggregate_version);
    perform {schema}walpost_resolve(head, outcome);
    if outcome = 'ignored' then
      select reason into head.reason from {schema}parked_events where consumer = e.consumer and event_id = head.event_id;
    end if;
    return next (select {schema}walpost_result(outcome, head, array_agg(h->>'k' order by n), array_agg(decode(h->>'v', 'base64') order by n))
                   from jsonb_array_elements(head.headers) with ordinality as header (h, n));
  end loop;
  update {schema}consumer_positions set version = reached, updated_at = now()
   where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id) and version < reached;
end $$;
-- walpost_release returns the rows of receive_record and retry_parked for up to 1000 released events.
create or replace function {schema}walpost_release(e {schema}parked_events, retrying boolean)
returns setof {schema}walpost_event language plpgsql as $$
declare
  released {schema}walpost_event;
begin
  for released in select * from {schema}walpost_release_up_to(e, retrying, 1000) where outcome <> 'due' loop
    released.reason := null;
    return next released;
  end loop;
end $$;
-- walpost_due lists the parked events whose next attempt is due, and whether a missing version or an earlier event blocks them.
-- The planner inlines it. "offset 0" keeps each subquery a lookup of one row.
create or replace function {schema}walpost_due(for_consumer text, ignore_versions boolean)
returns table (event_id uuid, event_type text, aggregate_type text, aggregate_id text, reason text, next_attempt_at timestamptz, blocked boolean)
language sql stable as $$
  select e.event_id, e.event_type, e.aggregate_type, e.aggregate_id, e.reason, e.next_attempt_at,
         case when e.aggregate_version is null or ignore_versions then e.aggregate_id <> '' and exists (
           select from {schema}parked_events o
            where (o.consumer, o.aggregate_type, o.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
              and o.resolved_at is null and o.reason <> 'too_old' and o.seq < e.seq offset 0)
         else exists (
           select from {schema}consumer_positions p
            where (p.consumer, p.aggregate_type, p.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
              and p.version < e.aggregate_version - 1 offset 0)
           or {schema}walpost_is_first_version(e.aggregate_version, e.reason) and (
           select o.aggregate_version is null from {schema}parked_events o
            where (o.consumer, o.aggregate_type, o.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
              and o.resolved_at is null and o.reason <> 'too_old' order by o.seq limit 1)
         end
    from {schema}parked_events e
   where e.consumer = for_consumer and e.resolved_at is null and e.next_attempt_at <= now()
$$;
-- walpost_postpone_lock returns the key of the advisory lock that walpost_postpone_blocked holds. A transaction that unblocks
-- events shares it. Otherwise that transaction could skip an event's locked row, and leave it postponed although it is ready.
create or replace function {schema}walpost_postpone_lock(consumer text) returns bigint language sql immutable as $$
  select hashtextextended('walpost.postpone.' || consumer, 0)
$$;
-- walpost_postpone_blocked hides blocked events from the retry timer for up to an hour, so that an idle retry stays cheap.
-- Whatever unblocks an event also releases it or makes it due. Manual updates rely on
-- the timer instead, so a short queue is left alone.
create or replace function {schema}walpost_postpone_blocked(consumer text, ignore_versions boolean) returns void language plpgsql
set jit = off set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off as $$
#variable_conflict use_variable
declare
  short_queue constant integer := 100;
  batch       constant integer := 5000;
  seen        record;
begin
  perform from {schema}walpost_due(consumer, ignore_versions)
   where reason in ('gap', 'held') order by next_attempt_at offset short_queue limit 1;
  if not found or not pg_try_advisory_xact_lock({schema}walpost_postpone_lock(consumer)) then
    return;
  end if;
  for seen in
    select event_id, next_attempt_at from {schema}walpost_due(consumer, ignore_versions)
     where reason in ('gap', 'held') and blocked order by next_attempt_at limit batch
  loop
    perform from {schema}parked_events p -- continue_at may have changed the row meanwhile
     where p.consumer = consumer and p.event_id = seen.event_id and p.next_attempt_at = seen.next_attempt_at for update skip locked;
    continue when not found;
    update {schema}parked_events p
       set next_attempt_at = now() + least(greatest(now() - p.parked_at, interval '1 minute'), interval '1 hour')
     where p.consumer = consumer and p.event_id = seen.event_id;
  end loop;
end $$;
-- walpost_retry releases the events of one aggregate that is due, or only the first of them. It has no rows if none is due.
-- Its query finds candidates, and the release decides. The loop usually ends at its first row, so the settings
-- keep the planner from preparing to read all rows. Of the waiting events, those that a repair has just made due come first.
create or replace function {schema}walpost_retry(consumer text, only_first boolean, handlers jsonb default null)
returns setof {schema}walpost_event language plpgsql rows 1
set jit = off set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off as $$
declare
  e      {schema}parked_events;
  stored jsonb;
begin
  perform {schema}walpost_check_call(consumer);
  e.consumer := consumer;
  if handlers is not null then
    select g.handlers into stored from {schema}consumer_groups g where g.consumer = e.consumer;
  end if;
  for e.aggregate_type, e.aggregate_id, e.event_id in
    with ready as not materialized (
      select *, {schema}walpost_has_handler(handlers, event_type, aggregate_type)
                or ({schema}walpost_seconds_left(stored, event_type, aggregate_type) > 0) is not true as takeable
        from {schema}walpost_due(consumer, false) where not blocked
    )
    (select aggregate_type, aggregate_id, event_id from ready where reason = 'failed' and takeable order by next_attempt_at)
    union all
    (select aggregate_type, aggregate_id, event_id from ready where reason in ('gap', 'held') order by next_attempt_at desc)
    union all
    (select aggregate_type, aggregate_id, event_id from ready
      where reason = 'unhandled' and handlers is not null and takeable order by next_attempt_at)
  loop
    perform pg_advisory_xact_lock_shared({schema}walpost_postpone_lock(consumer));
    if only_first then
      return query select * from {schema}walpost_release_up_to(e, retrying => true, room => 1, handlers => handlers);
    else
      return query select * from {schema}walpost_release(e, retrying => true);
    end if;
    if found then
      return;
    end if;
  end loop;
  perform {schema}walpost_postpone_blocked(consumer, false);
end $$;
-- retry_parked returns the events of one aggregate that is due, as rows of receive_record, or no rows if none is due.
create or replace function {schema}retry_parked(consumer text) returns setof {schema}walpost_event language sql rows 1 as $$
  select * from {schema}walpost_retry(consumer, only_first => false)
$$;
-- walpost_join registers the Kafka group for which a consumer works, as Consumer.Join does in Go.
create or replace function {schema}walpost_join(name text, joining text) returns void language plpgsql as $$
declare
  registered text;
begin
  insert into {schema}consumer_groups (consumer, kafka_group) values (name, joining) on conflict do nothing;
  select kafka_group into registered from {schema}consumer_groups where consumer = name;
  if registered <> joining then
    raise sqlstate 'WP002' using
      message = format('the name %L belongs to the consumer group %L, not %L: each group would treat the other''s events as duplicates',
                       name, registered, joining),
      hint = format('Give each group its own consumer name. If the group was renamed: delete from consumer_groups where consumer = %L', name);
  end if;
end $$;
-- walpost_check_restart refuses to read a partition again from below the offset at which the consumer began,
-- because the consumer cannot deduplicate the earlier records.
create or replace function {schema}walpost_check_restart(s {schema}consumer_starts, restart bigint, reached bigint)
returns void language plpgsql as $$
begin
  if restart < s.first_offset then
    raise sqlstate 'WP002' using
      message = format('%s/%s may have been recreated or truncated, and consumer %L began at offset %s, so it cannot tell which records are new',
                       s.topic, s.partition, s.consumer, s.first_offset),
      hint = format('Stop the group, and reset the partition''s offset: to %s if the topic still has the records that the consumer has read, '
                    'and otherwise as in docs/reference/go-runner.md#recreated-and-truncated-topics.', reached);
  end if;
end $$;
-- walpost_first_unread returns the offset of a partition's first record that the consumer has not read, or null if that is unknown.
create or replace function {schema}walpost_first_unread(bookmark bigint, group_offset bigint, marked boolean) returns bigint language sql as $$
  select case when marked or group_offset is null then coalesce(bookmark, group_offset) else group_offset end
$$;
-- walpost_start_warning returns what an operator should know about a partition's start, or null.
create or replace function {schema}walpost_start_warning(bookmark bigint, group_offset bigint, marked boolean, earliest bigint)
returns text language plpgsql as $$
declare
  unread bigint := {schema}walpost_first_unread(bookmark, group_offset, marked);
begin
  if unread < earliest then
    return format('the records from offset %s to %s were removed before they were read. Replay their events from the outbox table, '
                  'and set the topic''s retention above the consumer''s longest downtime', unread, earliest - 1);
  elsif marked and bookmark is null then
    return format('the database has no copy of the group''s offset %s, and may lack the effects of earlier records. '
                  'See docs/reference/go-runner.md#partitions-without-a-bookmark', group_offset);
  elsif marked and bookmark < group_offset then
    return format('the database''s bookmark is below the group''s offset %s, as after a restore or a failover. Reading again from offset %s',
                  group_offset, bookmark);
  elsif group_offset is null and bookmark > earliest then
    return format('the group has no offset, so the topic may have been recreated. Reading again from offset %s', earliest);
  end if;
  return null;
end $$;
-- open_partition decides where an assigned partition starts, and stores that offset as its bookmark. The caller commits
-- its offsets to Kafka with the mark as their metadata. A marked offset says that effects were committed, but only the bookmark
-- shows that the database still has them. Any other offset is somebody's decision. Kafka deletes a group's offsets
-- with their topic, so a partition without one is read again.
create or replace function {schema}open_partition(
  consumer text, kafka_group text, topic text, partition integer, group_offset bigint, group_metadata text, earliest bigint,
  out start_offset bigint, out mark text, out warning text
) language plpgsql as $$
#variable_conflict use_variable
declare
  s      {schema}consumer_starts;
  marked boolean;
begin
  perform {schema}walpost_check_call(consumer);
  if (kafka_group <> '' and topic <> '' and partition >= 0 and earliest >= 0) is not true then
    raise invalid_parameter_value using message = 'open_partition needs a group, a topic, a partition and its earliest offset';
  end if;
  perform {schema}walpost_join(consumer, kafka_group);
  insert into {schema}consumer_starts (consumer, topic, partition, start_offset, log_offset, tries)
  values (consumer, topic, partition, -1, -1, 0) on conflict do nothing;
  select * into s from {schema}consumer_starts t where (t.consumer, t.topic, t.partition) = (consumer, topic, partition) for update;
  s.next_offset := nullif(s.next_offset, -1);
  group_offset := case when group_offset >= 0 then group_offset end;
  mark := 'walpost:' || consumer;
  marked := group_offset is not null and group_metadata is not distinct from mark;
  start_offset := greatest(case when marked then least(group_offset, s.next_offset) else group_offset end, earliest);
  warning := topic || '/' || partition || ': ' || {schema}walpost_start_warning(s.next_offset, group_offset, marked, earliest);
  if group_offset is null then
    perform {schema}walpost_check_restart(s, start_offset, s.next_offset);
  end if;
  if s.next_offset is null or not marked and (start_offset > s.next_offset or start_offset < s.first_offset) then
    s.first_offset := case when start_offset > earliest then start_offset else 0 end;
    s.first_checksum := 0;
  end if;
  update {schema}consumer_starts t
     set next_offset = start_offset, first_offset = s.first_offset, first_checksum = s.first_checksum, updated_at = now(),
         sample_offset = case when marked then s.sample_offset end, -- a Go consumer's sample may be from another log
         sample_checksum = case when marked then s.sample_checksum end,
         began_late = start_offset > 0 and (s.next_offset is null or s.began_late)
   where (t.consumer, t.topic, t.partition) = (consumer, topic, partition);
end $$;
-- try_open_partition is open_partition, but has no row while another instance's handler keeps the bookmark locked.
-- lost counts the records of the warning: those that Kafka has removed unread, or whose effects the database may lack.
create or replace function {schema}try_open_partition(
  consumer text, kafka_group text, topic text, partition integer, group_offset bigint, group_metadata text, earliest bigint
) returns table (start_offset bigint, mark text, warning text, lost bigint) language plpgsql rows 1 set lock_timeout = '250ms' as $$
#variable_conflict use_variable
declare
  bookmark bigint;
  marked   boolean;
begin
  select nullif(t.next_offset, -1) into bookmark from {schema}consumer_starts t
   where (t.consumer, t.topic, t.partition) = (consumer, topic, partition) for update;
  select * into start_offset, mark, warning
    from {schema}open_partition(consumer, kafka_group, topic, partition, group_offset, group_metadata, earliest);
  group_offset := case when group_offset >= 0 then group_offset end;
  marked := group_offset is not null and group_metadata is not distinct from mark;
  lost := greatest(0, earliest - {schema}walpost_first_unread(bookmark, group_offset, marked),
                   case when marked and bookmark is null then group_offset - earliest end);
  return next;
exception when lock_not_available then
end $$;
-- check_bookmark fails if the database may lack the effects of records below the caller's position.
create or replace function {schema}check_bookmark(consumer text, topic text, partition integer, "position" bigint)
returns void language plpgsql as $$
#variable_conflict use_variable
begin
  if num_nulls(consumer, topic, partition, "position") > 0 then
    raise invalid_parameter_value using message = 'a bookmark needs a consumer, a topic, a partition and a position';
  end if;
  perform from {schema}consumer_starts t
   where (t.consumer, t.topic, t.partition) = (consumer, topic, partition) and t.next_offset >= "position";
  if not found then
    raise sqlstate 'WP001' using
      message = format('the bookmark of %s/%s is missing or below offset %s, as after a restore or a failover', topic, partition, "position"),
      hint = 'Roll back, and call open_partition for each assigned partition.';
  end if;
end $$;
-- walpost_move_bookmark moves a partition's bookmark past the records from first_offset to last_offset. A former owner of the partition
-- does not move it back. A record below the position does, because the client has restarted a truncated or recreated partition.
create or replace function {schema}walpost_move_bookmark(
  consumer text, topic text, partition integer, "position" bigint, first_offset bigint, last_offset bigint
) returns void language plpgsql as $$
#variable_conflict use_variable
begin
  update {schema}consumer_starts t
     set next_offset = case when first_offset < "position" then last_offset + 1 else greatest(t.next_offset, last_offset + 1) end, updated_at = now()
   where (t.consumer, t.topic, t.partition) = (consumer, topic, partition) and t.next_offset >= "position";
  if not found then
    perform {schema}check_bookmark(consumer, topic, partition, "position");
  elsif first_offset < "position" then
    perform {schema}walpost_check_restart(t, first_offset, "position") from {schema}consumer_starts t
     where (t.consumer, t.topic, t.partition) = (consumer, topic, partition);
  end if;
end $$;
-- receive_next is receive_record for an open partition, and moves its bookmark past the record.
create or replace function {schema}receive_next(
  consumer text, "position" bigint, topic text, partition integer, "offset" bigint, key bytea, value bytea,
  header_names text[], header_values bytea[], record_time timestamptz,
  from_beginning boolean default true, any_id boolean default false
) returns setof {schema}walpost_event language plpgsql rows 1 set jit = off set enable_seqscan = off as $$
begin
  perform {schema}walpost_move_bookmark(consumer, topic, partition, "position", "offset", "offset");
  return query select * from {schema}receive_record(
    consumer, topic, partition, "offset", key, value, header_names, header_values, record_time, from_beginning, any_id);
end $$;
-- receive_one is receive_next for a caller that applies one event in each transaction. Its first row is the record's.
-- It releases nothing: if a parked event is ready afterwards, a second row says that it is due. A null position keeps no bookmark.
create or replace function {schema}receive_one(
  consumer text, "position" bigint, topic text, partition integer, "offset" bigint, key bytea, value bytea,
  header_names text[], header_values bytea[], record_time timestamptz,
  from_beginning boolean default true, any_id boolean default false, handlers jsonb default null
) returns setof {schema}walpost_event language plpgsql rows 1 set jit = off set enable_seqscan = off as $$
declare
  e        {schema}parked_events;
  claimed  text := 'nothing';
  received {schema}walpost_event;
begin
  perform {schema}walpost_check_call(consumer);
  if "position" is not null then
    perform {schema}walpost_move_bookmark(consumer, topic, partition, "position", "offset", "offset");
  end if;
  e := {schema}walpost_read_record(consumer, topic, partition, "offset", key, value, header_names, header_values, record_time, any_id);
  if e.aggregate_version is not null and {schema}walpost_has_handler(handlers, e.event_type, e.aggregate_type) then
    claimed := {schema}walpost_claim_plain(e, from_beginning);
  end if;
  if claimed = 'both' then
    received := {schema}walpost_result('apply', e, header_names, header_values);
  else
    received := {schema}walpost_receive(e, header_names, header_values, from_beginning, handlers, has_id => claimed = 'id');
  end if;
  return next received;
  if {schema}walpost_may_release(e, received.outcome) then
    return query select * from {schema}walpost_release_up_to(e, retrying => false, room => 0);
  end if;
end $$;
-- retry_one releases one parked event, and returns rows as receive_one does. That event is the next of the given event's aggregate,
-- or without an id of any aggregate that is due. There are no rows if no such event is ready, or if another instance has it.
create or replace function {schema}retry_one(consumer text, event_id uuid default null, handlers jsonb default null)
returns setof {schema}walpost_event language plpgsql rows 1 set jit = off set enable_seqscan = off as $$
#variable_conflict use_variable
declare
  e {schema}parked_events;
begin
  if event_id is null then
    return query select * from {schema}walpost_retry(consumer, only_first => true, handlers => handlers);
    return;
  end if;
  perform {schema}walpost_check_call(consumer);
  select p.consumer, p.event_id, p.aggregate_type, p.aggregate_id into e.consumer, e.event_id, e.aggregate_type, e.aggregate_id
    from {schema}parked_events p where p.consumer = consumer and p.event_id = event_id;
  perform pg_advisory_xact_lock_shared({schema}walpost_postpone_lock(consumer));
  return query select * from {schema}walpost_release_up_to(e, retrying => true, room => 1, handlers => handlers);
end $$;
-- receive_batch is receive_one for consecutive records of a partition, and has one row for each. The arrays of the headers
-- hold those of all records. It fails if a record is parked or makes another event due, which only receive_one can report.
create or replace function {schema}receive_batch(
  consumer text, "position" bigint, topic text, partition integer, offsets bigint[], keys bytea[], payloads bytea[],
  header_counts integer[], header_names text[], header_values bytea[], record_millis bigint[],
  from_beginning boolean default true, any_id boolean default false, handlers jsonb default null
) returns setof {schema}walpost_event language plpgsql set jit = off set enable_seqscan = off as $$
declare
  passed   integer := 0; -- the headers of the earlier records
  names    text[];
  contents bytea[];
  e        {schema}parked_events;
  events   {schema}parked_events[];
  received {schema}walpost_event;
  results  {schema}walpost_event[];
  plain    boolean := not header_names && '{walpost-replay,walpost-row-time}';
  blocked  boolean;
  kind     text;
  ignored  text[]; -- the pairs of event type and aggregate type that are decided to be ignored
begin
  perform {schema}walpost_check_call(consumer);
  if (cardinality(offsets) > 0
      and cardinality(offsets) = all (array[cardinality(keys), cardinality(payloads), cardinality(header_counts), cardinality(record_millis)])
      and (select sum(n) from unnest(header_counts) n) = all (array[cardinality(header_names), cardinality(header_values)])) is not true then
    raise invalid_parameter_value using message = 'receive_batch needs at least one record, and its arrays need an element for each record or header';
  end if;
  perform {schema}walpost_move_bookmark(consumer, topic, partition, "position", offsets[1], offsets[cardinality(offsets)]);
  for i in 1 .. cardinality(offsets) loop
    names := '{}';
    contents := '{}';
    for h in 1 .. header_counts[i] loop -- a slice would read the arrays from their start
      names[h] := header_names[passed + h];
      contents[h] := header_values[passed + h];
    end loop;
    passed := passed + header_counts[i];
    e := {schema}walpost_read_record(consumer, topic, partition, offsets[i], keys[i], payloads[i], names, contents,
      to_timestamp(nullif(record_millis[i], -1) / 1000.0), any_id);
    received := {schema}walpost_result('apply', e, names, contents);
    if e.event_id is null then
      plain := false;
    elsif not {schema}walpost_has_handler(handlers, e.event_type, e.aggregate_type) then
      kind := array[e.event_type, e.aggregate_type]::text;
      if kind = any (ignored) then
        received.outcome := 'ignored';
      else
        received.outcome := {schema}walpost_decide_handler(e, handlers);
        plain := plain and received.outcome <> 'unhandled';
        if received.outcome = 'ignored' then
          ignored := ignored || kind;
        end if;
      end if;
    end if;
    events[i] := e;
    results[i] := received;
  end loop;
  if plain then
    if {schema}walpost_claim_batch(events, from_beginning) then
      return query select * from unnest(results);
      return;
    end if;
  end if;
  for i in 1 .. cardinality(offsets) loop
    e := events[i];
    received := {schema}walpost_receive(e, results[i].header_names, results[i].header_values, from_beginning, handlers);
    blocked := received.outcome = 'gap';
    if not blocked and {schema}walpost_may_release(e, received.outcome) then
      blocked := exists (select from {schema}walpost_release_up_to(e, retrying => false, room => 0));
    end if;
    if blocked then
      raise sqlstate 'WP003' using message = format('record at %s/%s offset %s is parked or releases parked events', topic, partition, offsets[i]),
        hint = 'Roll back, and pass each record to receive_one.';
    end if;
    return next received;
  end loop;
end $$;
-- walpost_forbid_commit opens a cursor that keeps a handler from ending the transaction, and that the caller closes before its commit.
-- PostgreSQL evaluates a held cursor at the commit, which then fails. After a rollback, the cursor is missing.
create or replace function {schema}walpost_forbid_commit() returns boolean language sql as $$
  declare "a handler must not commit or roll back" cursor with hold for select current_setting('a handler must not commit');
  select true
$$;
-- walpost_is_known is true if the tables have an event, a position or a group of the consumer. A floor does not count,
-- because a sweep creates one for any name. The first query needs only the privileges of a sweep.
create or replace function {schema}walpost_is_known(name text) returns boolean language plpgsql as $$
begin
  if exists (select from {schema}parked_events where consumer = name)
     or exists (select from {schema}processed_events where consumer = name) then
    return true;
  end if;
  return exists (select from {schema}consumer_groups where consumer = name)
      or exists (select from {schema}consumer_positions where consumer = name);
exception when insufficient_privilege then
  return false;
end $$;
-- walpost_lock_parked locks and returns an event's row of parked_events, which may be resolved. It fails if there is none.
create or replace function {schema}walpost_lock_parked(name text, id uuid) returns {schema}parked_events language plpgsql as $$
declare
  e {schema}parked_events;
begin
  select * into e from {schema}parked_events where consumer = name and event_id = id for update;
  if not found then
    raise no_data_found using
      message = format('consumer %L has no parked event %L', name, id), hint = 'Check the name and the id: select * from consumer_failures';
  end if;
  return e;
end $$;
-- walpost_retry_event makes one locked event due, or warns why a retry cannot apply it. It returns whether the event is due.
create or replace function {schema}walpost_retry_event(e {schema}parked_events) returns boolean language plpgsql as $$
begin
  if e.resolved_at is not null then
    raise warning 'event % is already resolved: %', e.event_id, e.resolution;
  elsif e.reason in ('gap', 'held') then
    raise warning 'event % has not failed: it waits for an earlier event of its aggregate', e.event_id;
  elsif e.reason = 'unhandled' then
    raise warning 'event % waits for an instance that has a handler for its type', e.event_id;
  elsif e.next_attempt_at = 'infinity' then
    raise warning 'event % is never retried: %', e.event_id, e.error using hint = 'Apply it with continue_at, or call skip_event.';
  else
    update {schema}parked_events
       set reason = 'failed', next_attempt_at = now(), begun = 0,
           error = case reason when 'too_old' then 'released from too_old by ' || session_user else error end
     where consumer = e.consumer and event_id = e.event_id;
    return true;
  end if;
  return false;
end $$;
-- retry_events makes the failed events that match all arguments due, and returns their number. An event that is parked
-- as crash or too_old is retried only by its id, because it can stop the process or may have been applied before.
create or replace function {schema}retry_events(
  consumer text, event_id uuid default null, event_type text default null, error_like text default null
) returns bigint language plpgsql as $$
#variable_conflict use_variable
declare
  e       {schema}parked_events;
  matched bigint;
begin
  perform {schema}walpost_check_call(consumer);
  if event_id is not null then
    e := {schema}walpost_lock_parked(consumer, event_id);
    if e.event_type <> event_type or e.error not like error_like then
      return 0;
    end if;
    return {schema}walpost_retry_event(e)::integer;
  end if;
  with postponed as ( -- an event that is due already may be in a handler, so it is only counted
    update {schema}parked_events p set next_attempt_at = now()
     where p.consumer = consumer and p.resolved_at is null and p.reason = 'failed'
       and p.next_attempt_at > now() and p.next_attempt_at < 'infinity'
       and (event_type is null or p.event_type = event_type) and (error_like is null or p.error like error_like)
    returning 1
  )
  select count(*) + (select count(*) from postponed) into matched from {schema}parked_events p
   where p.consumer = consumer and p.resolved_at is null and p.reason = 'failed' and p.next_attempt_at <= now()
     and (event_type is null or p.event_type = event_type) and (error_like is null or p.error like error_like);
  if matched = 0 and not {schema}walpost_is_known(consumer) then
    raise no_data_found using message = format('consumer %L is unknown', consumer),
      hint = 'Check the name: select * from consumer_failures';
  end if;
  return matched;
end $$;
-- walpost_heads returns the parked events of e's aggregate that can be next: the first arrival unless its version counts,
-- and then the lowest version. Events without a key do not wait for each other.
create or replace function {schema}walpost_heads(e {schema}parked_events, ignore_versions boolean) returns uuid[] language plpgsql as $$
begin
  if e.aggregate_id = '' then
    return array[e.event_id];
  end if;
  return array(
    with waiting as not materialized (
      select event_id, aggregate_version, seq from {schema}parked_events
       where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
         and resolved_at is null and reason <> 'too_old'
    )
    select event_id from (select * from waiting order by seq limit 1) earliest where aggregate_version is null or ignore_versions
    union all
    (select event_id from waiting order by aggregate_version, seq limit 1));
end $$;
-- walpost_claim_head records the id and the version of a parked event, and fails unless the event is its aggregate's next.
create or replace function {schema}walpost_claim_head(e {schema}parked_events, ignore_versions boolean) returns void language plpgsql as $$
declare
  head    uuid := ({schema}walpost_heads(e, ignore_versions))[1];
  reached bigint;
begin
  if head <> e.event_id then
    raise object_not_in_prerequisite_state using message = format('event %s waits for event %s', e.event_id, head),
      hint = 'Retry or skip the earlier event first.';
  end if;
  insert into {schema}processed_events (consumer, event_id) values (e.consumer, e.event_id) on conflict do nothing;
  if e.aggregate_version is not null and ignore_versions is not true then
    reached := {schema}walpost_lock_position(e, e.aggregate_version - 1);
  end if;
  if reached < e.aggregate_version - 1 then
    raise object_not_in_prerequisite_state using message = format('event %s waits for version %s', e.event_id, reached + 1),
      hint = 'Publish that version again, or give it up with continue_at. If the consumer ignores versions, pass ignore_versions => true.';
  end if;
  update {schema}consumer_positions set version = e.aggregate_version, updated_at = now()
   where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id) and version < e.aggregate_version;
end $$;
-- skip_event resolves a parked event without applying it, as Consumer.Discard does in Go, and makes the events after it due.
-- An event that is too old has no place in its aggregate's order, so only its row changes.
create or replace function {schema}skip_event(consumer text, event_id uuid, why text, ignore_versions boolean default false)
returns void language plpgsql as $$
#variable_conflict use_variable
declare
  e         {schema}parked_events;
  following uuid;
begin
  perform {schema}walpost_check_call(consumer);
  if why is null then
    raise invalid_parameter_value using message = 'skip_event needs a reason, which is stored with the event';
  end if;
  perform pg_advisory_xact_lock_shared({schema}walpost_postpone_lock(consumer));
  e := {schema}walpost_lock_parked(consumer, event_id);
  if e.resolved_at is not null then
    raise no_data_found using message = format('event %s is already resolved: %s', event_id, e.resolution);
  end if;
  if e.reason = 'unhandled' then
    raise object_not_in_prerequisite_state using message = format('event %s waits for an instance that has a handler for its type', event_id),
      hint = 'Start an instance with that handler. Without one, the running instances ignore the event after five minutes.';
  elsif e.reason <> 'too_old' then
    perform {schema}walpost_claim_head(e, ignore_versions);
  end if;
  perform {schema}walpost_resolve(e, 'discarded: ' || left(why, 2000));
  foreach following in array {schema}walpost_heads(e, ignore_versions) loop
    perform from {schema}parked_events p -- an instance that has locked the event will release it
     where p.consumer = consumer and p.event_id = following and p.reason in ('gap', 'held') for update skip locked;
    continue when not found;
    update {schema}parked_events p set next_attempt_at = now() where p.consumer = consumer and p.event_id = following;
  end loop;
end $$;
-- continue_at gives up the versions before a parked event, and makes that event due. The settings, the sort order
-- and "is true" keep it from reading all parked events while the statistics are stale.
create or replace function {schema}continue_at(for_consumer text, at_event uuid) returns void language plpgsql
set jit = off set enable_seqscan = off set enable_sort = off as $$
#variable_conflict use_column
declare
  e       {schema}parked_events;
  earlier {schema}parked_events;
begin
  select * into e from {schema}parked_events where consumer = for_consumer and event_id = at_event and (resolved_at is null) is true;
  if e.aggregate_version is null then
    raise exception 'consumer % has no parked event % with a version', for_consumer, at_event using errcode = 'no_data_found',
      hint = 'See what waits: select * from parked_events where resolved_at is null';
  end if;
  insert into {schema}consumer_positions as p (consumer, aggregate_type, aggregate_id, version)
  values (for_consumer, e.aggregate_type, e.aggregate_id, e.aggregate_version - 1)
  on conflict (consumer, aggregate_type, aggregate_id) do update set version = greatest(p.version, excluded.version), updated_at = now();
  for earlier in
    select * from {schema}parked_events
     where consumer = for_consumer and aggregate_type = e.aggregate_type and aggregate_id = e.aggregate_id
       and aggregate_version < e.aggregate_version and resolved_at is null order by aggregate_version, seq for update
  loop
    perform {schema}walpost_resolve(earlier, 'discarded: the aggregate goes on at ' || at_event);
  end loop;
  update {schema}parked_events set reason = case reason when 'unhandled' then reason else 'gap' end, next_attempt_at = now(), begun = 0
   where consumer = for_consumer and event_id = at_event and (resolved_at is null) is true;
end $$;
-- continue_at_first calls continue_at for each aggregate that waits for its first versions, and returns their number.
create or replace function {schema}continue_at_first(for_consumer text) returns bigint language sql set jit = off set enable_seqscan = off as $$
  select count({schema}continue_at(for_consumer, e.event_id)) -- of each aggregate whose beginning is missing
    from (select distinct on (aggregate_type, aggregate_id) * from {schema}parked_events
           where consumer = for_consumer and resolved_at is null and aggregate_version is not null
           order by aggregate_type, aggregate_id, aggregate_version, seq) e
   where e.aggregate_version > 1 and e.reason = 'gap' and (
           select version from {schema}consumer_positions p
            where (p.consumer, p.aggregate_type, p.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)) = 0
$$;
-- walpost_sweep_table deletes a consumer's rows from before the cutoff. It reads the table once, and commits after each range of blocks.
create or replace procedure {schema}walpost_sweep_table(row_type regtype, time_column text, consumer text, cutoff timestamptz)
language plpgsql as $$
declare
  step   constant integer := 64;
  swept  regclass := (select typrelid from pg_type where oid = row_type);
  blocks bigint := pg_relation_size(swept) / current_setting('block_size')::integer;
begin
  for block in 0 .. blocks - 1 by step loop
    -- "is true" rules out the indexes, which would be read whole for each range.
    execute format('delete from %s where ctid >= $1 and ctid < $2 and (consumer = $3 and %I < $4) is true', swept, time_column)
      using format('(%s,0)', block)::tid, format('(%s,0)', block + step)::tid, consumer, cutoff;
    commit;
  end loop;
end $$;
-- sweep_consumer deletes the ids and the resolved parked events that are older than keep. It first raises the consumer's floor,
-- so that a forgotten event is parked as too_old. An event without a time of its own is dated by its record, which a backfill
-- or a snapshot renews: for such events, the outbox's retention must be set, and shorter than keep.
create or replace procedure {schema}sweep_consumer(consumer text, keep interval) language plpgsql as $$
#variable_conflict use_column
declare
  margin constant interval := '1 hour'; -- for clocks that differ, and for long transactions
  cutoff constant timestamptz := now() - keep;
begin
  if coalesce(consumer, '') = '' or keep is null or cutoff + margin >= now() then
    raise invalid_parameter_value using message = 'sweep_consumer needs a consumer''s name, and a keep of more than one hour',
      hint = 'Keep ids for longer than the topic and the outbox keep events.';
  end if;
  if not {schema}walpost_is_known(consumer) then
    raise warning 'consumer % is unknown, so there is nothing to sweep', quote_literal(consumer) using hint = 'Check the name.';
  end if;
  insert into {schema}consumer_floors as f (consumer, floor) values (sweep_consumer.consumer, cutoff + margin)
  on conflict (consumer) do update set floor = greatest(f.floor, excluded.floor);
  commit;
  call {schema}walpost_sweep_table(pg_typeof(null::{schema}processed_events), 'processed_at', consumer, cutoff);
  call {schema}walpost_sweep_table(pg_typeof(null::{schema}parked_events), 'resolved_at', consumer, cutoff);
end $$;
-- reset_consumer deletes all state of a consumer, including its floor, so that every event is applied again.
-- The consumer's instances must be stopped.
create or replace function {schema}reset_consumer(consumer text) returns void language plpgsql as $$
#variable_conflict use_variable
begin
  perform {schema}walpost_check_call(consumer);
  if not {schema}walpost_is_known(consumer) then
    raise warning 'consumer % is unknown, so there is nothing to reset', quote_literal(consumer) using hint = 'Check the name.';
  end if;
  delete from {schema}parked_events t where t.consumer = consumer;
  delete from {schema}processed_events t where t.consumer = consumer;
  delete from {schema}consumer_positions t where t.consumer = consumer;
  delete from {schema}consumer_floors t where t.consumer = consumer;
  delete from {schema}consumer_starts t where t.consumer = consumer;
  delete from {schema}consumer_groups t where t.consumer = consumer;
end $$;
do $walpost$ begin
  perform set_config('walpost.existing', array(select to_regclass(name)::oid from unnest(array['{schema}consumer_groups', '{schema}consumer_health', '{schema}consumer_failures']) name)::text, false);
end $walpost$;
-- consumer_health counts the unresolved parked events.
create or replace view {schema}consumer_health as
select consumer, reason, count(*) as events, extract(epoch from now() - min(parked_at))::float8 as oldest_seconds
  from {schema}parked_events where resolved_at is null group by consumer, reason;
-- consumer_failures groups the events that have had no effect: the unresolved parked events, and of the last day the stale
-- events that have not been applied since, and the events that were ignored after their handler had been removed.
create or replace view {schema}consumer_failures as
select consumer, reason, event_type, error, count(*) as events, extract(epoch from now() - min(parked_at))::float8 as oldest_seconds,
       (array_agg(event_id order by seq))[1] as example_id
  from (select consumer, reason, event_type, error, parked_at, event_id, seq from {schema}parked_events where resolved_at is null
        union all
        select consumer, 'stale', event_type, 'its aggregate was already at this version or a later one', parked_at, event_id, seq
          from {schema}parked_events e
         where resolution = 'stale' and resolved_at > now() - interval '1 day'
           and not exists (select from {schema}processed_events p where (p.consumer, p.event_id) = (e.consumer, e.event_id) offset 0)
        union all
        select consumer, 'ignored', event_type, 'no instance had a handler for its type any longer', parked_at, event_id, seq
          from {schema}parked_events where resolution = 'ignored' and reason = 'unhandled' and resolved_at > now() - interval '1 day'
       ) failures
 group by consumer, reason, event_type, error;
do $walpost$ -- Default privileges must not open a new table or view to anonymous clients.
declare
  existing oid[] := nullif(current_setting('walpost.existing', true), '');
  command  text;
begin
  for command in
    with created as (select to_regclass(name)::oid as oid from unnest(array['{schema}consumer_groups', '{schema}consumer_health', '{schema}consumer_failures']) name except select unnest(existing))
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
-- The roles that may call receive_record may call the internal functions, and those that were added after it.
do $$
declare
  statement text;
begin
  for statement in
    select format('grant execute on function %s to %s', other.oid::regprocedure, case grantee when 0 then 'public' else grantee::regrole::text end)
      from pg_proc model join pg_proc other using (pronamespace, proowner, prokind), aclexplode(coalesce(model.proacl, acldefault('f', model.proowner)))
     where model.proname = 'receive_record' and model.prorettype = pg_typeof(null::{schema}walpost_event) and other.proacl is not null
       and (starts_with(other.proname, 'walpost_')
            or other.proname in ('retry_events', 'skip_event', 'open_partition', 'receive_next', 'check_bookmark',
                                 'try_open_partition', 'receive_one', 'retry_one', 'receive_batch', 'store_handlers'))
  loop
    execute statement;
  end loop;
end $$;
-- The roles that may read parked_events may read the views.
do $$
declare
  reader text;
begin
  for reader in
    select case grantee when 0 then 'public' else grantee::regrole::text end
      from pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
     where reltype = pg_typeof(null::{schema}parked_events) and privilege_type = 'SELECT'
  loop
    execute format('grant select on %s, %s to %s', pg_typeof(null::{schema}consumer_health), pg_typeof(null::{schema}consumer_failures), reader);
  end loop;
end $$;
-- This function is never called. It is created last, and so marks its version as complete.
create or replace function {schema}walpost_version_16() returns void language sql as '';

-- A migration tool may run further migrations in this transaction.
perform set_config('lock_timeout', callers_timeout, true);
end $walpost__$;
$walpost_script$, '{schema}', coalesce(quote_ident(target) || '.', ''));
  perform set_config('search_path', callers_path, true);
end $walpost_schema$;
