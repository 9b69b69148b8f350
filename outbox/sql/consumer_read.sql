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
