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
