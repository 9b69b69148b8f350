-- walpost_read_record reads a record as outbox.Parse does in Go. The row lacks the headers, which walpost_park adds.
create or replace function {schema}walpost_read_record(
  consumer text, topic text, partition integer, "offset" bigint, key bytea, value bytea,
  names text[], contents bytea[], record_time timestamptz, any_id boolean
) returns {schema}parked_events language plpgsql as $$
declare
  e       {schema}parked_events;
  id      bytea := {schema}walpost_header(names, contents, '{id}');
  kind    bytea := {schema}walpost_header(names, contents, '{aggregate_type,aggregateType,aggregatetype}');
  version bytea := {schema}walpost_header(names, contents, '{aggregate_version,aggregateVersion,aggregateversion}');
  layout  bytea := {schema}walpost_header(names, contents, '{schema_version,schemaVersion,schemaversion}');
  fault   text;
begin
  if kind is null then
    kind := convert_to(regexp_replace(topic, '^.*?outbox\.event\.(?=.)', ''), 'UTF8');
  end if;
  e.consumer := consumer;
  e.topic := topic;
  e.kafka_partition := partition;
  e.kafka_offset := "offset";
  e.key := key;
  e.value := value;
  e.record_time := case when isfinite(record_time) then record_time end;
  e.aggregate_type := {schema}walpost_key(kind, kind, 255);
  e.aggregate_id := coalesce({schema}walpost_key({schema}walpost_unwrap(key), key, 2048), '');
  e.aggregate_version := case when e.aggregate_id <> '' then {schema}walpost_number(version, 1, 9223372036854775807) end;
  e.schema_version := coalesce({schema}walpost_number(layout, 1, 2147483647), 1);
  e.occurred_at := {schema}walpost_time({schema}walpost_header(names, contents, '{occurred_at,occurredAt,occurredat}'));
  e.event_type := coalesce({schema}walpost_text(
    {schema}walpost_header(names, contents, '{event_type,eventType,eventtype,type,ce_type,event-type}')), '');
  e.tenant_id := nullif({schema}walpost_text({schema}walpost_header(names, contents, '{tenant_id,tenantId,tenant}')), '');
  e.traceparent := nullif({schema}walpost_text({schema}walpost_header(names, contents, '{traceparent}')), '');
  e.tracestate := nullif({schema}walpost_text({schema}walpost_header(names, contents, '{tracestate}')), '');
  e.event_id := {schema}walpost_uuid(id);
  if e.event_id is null and any_id then
    e.event_id := {schema}walpost_hashed_id(e.aggregate_type, e.aggregate_id, id);
  end if;
  if topic is null or partition is null or "offset" is null then
    fault := 'its place is incomplete. Pass its topic, partition and offset';
  elsif array_dims(names) is distinct from array_dims(contents) then
    fault := 'header_names and header_values differ in length. Pass one value, or null, for each name';
  elsif id is null then
    fault := 'it has no id header, so it is not an event. Consume only outbox topics, or move the group''s offset past this record';
  elsif e.event_id is null then
    fault := format('its id "%s" is not a UUID. Pass any_id => true to accept such ids', encode(substr(id, 1, 60), 'escape'));
  else
    return e;
  end if;
  raise invalid_parameter_value using message = format('record at %s/%s offset %s: %s', topic, partition, "offset", fault);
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

-- walpost_keep_stale stores a stale event as a resolved row, unless it has a row or a sweep may have deleted its id.
create or replace function {schema}walpost_keep_stale(e {schema}parked_events, header_names text[], header_values bytea[])
returns void language plpgsql as $$
declare
  by_id {schema}parked_events := e;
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

-- walpost_lock_next locks the next parked event of e's aggregate, or returns null if that is not ready or another instance has it.
-- An event without a version follows all that were parked before it; the others follow only lower versions.
-- from_seq and from_version skip the events of either kind that this transaction has released.
create or replace function {schema}walpost_lock_next(e {schema}parked_events, retrying boolean, from_seq bigint, from_version bigint)
returns {schema}parked_events language plpgsql as $$
declare
  candidates uuid[];
  candidate  uuid;
  head       {schema}parked_events;
begin
  if e.aggregate_id = '' then -- events without a key do not wait for each other
    candidates := array[e.event_id];
  else
    with waiting as not materialized (
      select event_id, aggregate_version, seq from {schema}parked_events
       where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
         and resolved_at is null and reason <> 'too_old'
    ), unversioned as (
      select * from waiting where aggregate_version is null and seq >= from_seq order by aggregate_version, seq limit 1
    )
    select array[
      (select event_id from unversioned where seq = (select seq from waiting where seq >= from_seq order by seq limit 1)),
      (select event_id from waiting where aggregate_version >= from_version order by aggregate_version, seq limit 1)
    ] into candidates;
  end if;
  foreach candidate in array array_remove(candidates, null) loop
    select * into head from {schema}parked_events where consumer = e.consumer and event_id = candidate for update skip locked;
    if head.resolved_at is null and (head.reason in ('gap', 'held') or retrying and head.reason = 'failed' and head.next_attempt_at <= now()) then
      return head;
    end if;
  end loop;
  return null;
end $$;

-- receive_record returns a record's event, and then the parked events that it releases. A tombstone without an id has no row.
-- The caller applies the rows whose outcome is apply, in order and in the same transaction.
create or replace function {schema}receive_record(
  consumer text, topic text, partition integer, "offset" bigint, key bytea, value bytea,
  header_names text[], header_values bytea[], record_time timestamptz,
  from_beginning boolean default false, any_id boolean default false
) returns setof {schema}walpost_event language plpgsql rows 1 as $$
declare
  e        {schema}parked_events;
  decision record;
begin
  perform {schema}walpost_check_call(consumer);
  if key is not null and value is null and array_dims(header_names) is not distinct from array_dims(header_values)
     and {schema}walpost_header(header_names, header_values, '{id}') is null then
    return;
  end if;
  e := {schema}walpost_read_record(consumer, topic, partition, "offset", key, value, header_names, header_values, record_time, any_id);
  decision := {schema}walpost_decide(e, header_names, from_beginning);
  if decision.verdict = 'apply' and e.aggregate_version is not null then
    update {schema}consumer_positions p set version = e.aggregate_version, updated_at = now()
     where (p.consumer, p.aggregate_type, p.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id);
  end if;
  if decision.verdict in ('apply', 'stale', 'duplicate') then
    if decision.parked_as is not null and decision.verdict <> 'duplicate' then
      perform {schema}walpost_resolve(e, decision.verdict);
    elsif decision.verdict = 'stale' then
      perform {schema}walpost_keep_stale(e, header_names, header_values);
    end if;
    return next {schema}walpost_result(decision.verdict, e, header_names, header_values);
  else
    e.reason := coalesce(decision.parked_as, decision.verdict);
    if decision.verdict = 'reused' then
      e.reason := 'failed';
      e.error := 'another event had this id, and was applied';
      e.next_attempt_at := 'infinity';
    end if;
    perform {schema}walpost_park(e, header_names, header_values);
    return next {schema}walpost_result('gap', e, header_names, header_values);
  end if;
  perform from {schema}parked_events p
   where (p.consumer, p.aggregate_type, p.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id) and p.resolved_at is null
   order by p.aggregate_version, p.seq limit 1;
  if found then
    if e.reason is null then -- an event that is parked unblocks nothing
      perform pg_advisory_xact_lock_shared({schema}walpost_postpone_lock(consumer));
    end if;
    return query select * from {schema}walpost_release(e, retrying => false);
  end if;
end $$;
