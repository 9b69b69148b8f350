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

-- walpost_result returns the row that the caller gets for an event.
create or replace function {schema}walpost_result(outcome text, e {schema}parked_events, header_names text[], header_values bytea[])
returns {schema}walpost_event language plpgsql as $$
begin
  return row(outcome, e.event_id, e.event_type, e.aggregate_type, e.aggregate_id, e.aggregate_version, e.value,
    e.schema_version, e.occurred_at, e.tenant_id, e.traceparent, e.tracestate,
    coalesce(header_names, '{}'), coalesce(header_values, '{}'), e.topic, e.key,
    case outcome when 'gap' then e.reason end)::{schema}walpost_event;
end $$;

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

-- walpost_is_too_old is true if a sweep may have deleted the row that would show the event as applied.
create or replace function {schema}walpost_is_too_old(e {schema}parked_events, replayed boolean) returns boolean language plpgsql as $$
declare
  bound timestamptz;
begin
  select case when e.aggregate_version is null then floor else positions end into bound
    from {schema}consumer_floors where consumer = e.consumer;
  if bound is null then
    return false;
  elsif substr(e.event_id::text, 15, 1) = '7' then -- the id begins with its time in milliseconds
    return to_timestamp(('x' || replace(left(e.event_id::text, 13), '-', ''))::bit(48)::bigint / 1000.0) < bound;
  end if;
  return coalesce(e.occurred_at, case when not replayed then e.record_time end, '-infinity') < bound;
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

-- walpost_decide_versioned decides on an event with a version and a new id: apply, stale, parked, too_old or gap.
create or replace function {schema}walpost_decide_versioned(e {schema}parked_events, parked_as text, replayed boolean, from_beginning boolean)
returns text language plpgsql as $$
declare
  reached bigint := {schema}walpost_lock_position(e, null);
begin
  if parked_as <> 'gap' then
    return case when reached >= e.aggregate_version then 'stale' else 'parked' end;
  end if;
  if reached is null then
    if from_beginning and e.aggregate_version > 1 then
      reached := {schema}walpost_lock_position(e, 0);
    elsif {schema}walpost_is_too_old(e, replayed) then
      return 'too_old';
    else
      reached := {schema}walpost_lock_position(e, e.aggregate_version - 1);
    end if;
  end if;
  return case when reached >= e.aggregate_version then 'stale' when reached = e.aggregate_version - 1 then 'apply' else 'gap' end;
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
  if coalesce(reached, case when from_beginning then 0 end) = e.aggregate_version - 1 then
    perform {schema}walpost_lock_position(e, 0);
    return case when parked_as is null then 'reused' else 'parked' end;
  end if;
  return 'duplicate';
end $$;

-- walpost_decide decides on a delivered event, and records its id if the verdict is apply. parked_as is the reason for
-- which the event is parked already. The order of the locks is: the parked row, the id, the position.
create or replace function {schema}walpost_decide(
  e {schema}parked_events, header_names text[], from_beginning boolean, out verdict text, out parked_as text
) language plpgsql as $$
declare
  replayed boolean := header_names @> '{walpost-replay}';
  is_new   boolean;
begin
  perform from {schema}parked_events where consumer = e.consumer and event_id = e.event_id for update;
  insert into {schema}processed_events (consumer, event_id) values (e.consumer, e.event_id) on conflict do nothing;
  is_new := found;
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
  if e.reason <> 'too_old' then -- a decision on an old event stands when the event is replayed
    delete from {schema}parked_events where consumer = e.consumer and event_id = e.event_id and resolved_at is not null;
  end if;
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

-- walpost_resolve records the outcome of a parked event.
create or replace function {schema}walpost_resolve(e {schema}parked_events, outcome text) returns void language plpgsql as $$
begin
  update {schema}parked_events
     set resolved_at = now(), resolved_by = session_user, resolution = case outcome when 'apply' then 'applied' else outcome end
   where consumer = e.consumer and event_id = e.event_id;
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
      (select event_id from unversioned u where not exists (select from waiting where aggregate_version >= from_version and seq < u.seq)),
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

-- walpost_decide_parked decides on an aggregate's next parked event: apply, duplicate, stale, or gap if it must go on waiting.
-- It records the id of an event that is to be applied.
create or replace function {schema}walpost_decide_parked(e {schema}parked_events, reached bigint) returns text language plpgsql as $$
begin
  if reached < e.aggregate_version - 1 then
    return 'gap';
  elsif reached >= e.aggregate_version then
    perform from {schema}processed_events where consumer = e.consumer and event_id = e.event_id;
    return case when found then 'duplicate' else 'stale' end;
  end if;
  insert into {schema}processed_events (consumer, event_id) values (e.consumer, e.event_id) on conflict do nothing;
  if found then
    return 'apply';
  elsif e.aggregate_version is null then
    return 'duplicate';
  end if;
  return case e.reason when 'gap' then 'apply' else 'gap' end; -- a reused id waits until continue_at sets the reason gap
end $$;

-- walpost_release resolves and returns the parked events of e's aggregate in order, as far as they are ready.
-- The caller applies them in one transaction, so it leaves all but the first 1000 to later calls.
create or replace function {schema}walpost_release(e {schema}parked_events, retrying boolean)
returns setof {schema}walpost_event language plpgsql as $$
declare
  head         {schema}parked_events;
  outcome      text;
  reached      bigint;
  from_seq     bigint := 0;
  from_version bigint := 0;
  released     integer := 0;
begin
  loop
    head := {schema}walpost_lock_next(e, retrying, from_seq, from_version);
    exit when head.event_id is null;
    if released = 1000 then
      update {schema}parked_events set next_attempt_at = now() where consumer = e.consumer and event_id = head.event_id;
      exit;
    end if;
    released := released + 1;
    if head.aggregate_version is null then
      from_seq := head.seq;
    else
      from_version := head.aggregate_version;
      reached := coalesce(reached, {schema}walpost_lock_position(e, null), {schema}walpost_lock_position(e, from_version - 1));
    end if;
    outcome := {schema}walpost_decide_parked(head, reached);
    exit when outcome = 'gap';
    reached := greatest(reached, head.aggregate_version);
    perform {schema}walpost_resolve(head, outcome);
    return next (select {schema}walpost_result(outcome, head, array_agg(h->>'k' order by n), array_agg(decode(h->>'v', 'base64') order by n))
                   from jsonb_array_elements(head.headers) with ordinality as header (h, n));
  end loop;
  update {schema}consumer_positions set version = reached, updated_at = now()
   where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id) and version < reached;
end $$;

-- receive_record returns a record's event, and then the parked events that it releases.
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
  e := {schema}walpost_read_record(consumer, topic, partition, "offset", key, value, header_names, header_values, record_time, any_id);
  decision := {schema}walpost_decide(e, header_names, from_beginning);
  if decision.verdict = 'apply' and e.aggregate_version is not null then
    update {schema}consumer_positions p set version = e.aggregate_version, updated_at = now()
     where (p.consumer, p.aggregate_type, p.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id);
  end if;
  if decision.verdict in ('apply', 'stale', 'duplicate') then
    if decision.parked_as is not null and decision.verdict <> 'duplicate' then
      perform {schema}walpost_resolve(e, decision.verdict);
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
    return query select * from {schema}walpost_release(e, retrying => false);
  end if;
end $$;

-- park_record records that the handler failed on an event, and schedules the next attempt. The caller has rolled back, and
-- afterwards repeats its call of receive_record or retry_parked. The record is needed only for an event that is not parked yet.
create or replace function {schema}park_record(
  consumer text, event_id uuid, why text,
  topic text default null, partition integer default null, "offset" bigint default null, key bytea default null, value bytea default null,
  header_names text[] default null, header_values bytea[] default null, record_time timestamptz default null,
  from_beginning boolean default false, any_id boolean default false
) returns void language plpgsql as $$
#variable_conflict use_variable
declare
  e {schema}parked_events;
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
    if ({schema}walpost_decide(e, header_names, from_beginning)).verdict in ('apply', 'gap', 'held') then
      delete from {schema}processed_events p where p.consumer = consumer and p.event_id = event_id;
      e.reason := 'failed';
      perform {schema}walpost_park(e, header_names, header_values);
    end if;
  elsif not exists (select from {schema}parked_events p where p.consumer = consumer and p.event_id = event_id) then
    raise no_data_found using message = format('consumer %s has not parked event %s. Pass the event''s record too', consumer, event_id);
  end if;
  update {schema}parked_events p -- finds no row if another instance has applied the event meanwhile
     set reason = 'failed', error = left(coalesce(why, ''), 2000), attempts = p.attempts + 1, begun = 0,
         next_attempt_at = now() + least(greatest(now() - p.parked_at, interval '1 minute'), interval '1 hour')
   where p.consumer = consumer and p.event_id = event_id and p.resolved_at is null and p.reason in ('gap', 'held', 'failed');
end $$;

-- retry_parked returns the events of one aggregate that is due, as rows of receive_record, or no rows if none is due.
-- Its query finds candidates, and walpost_release decides. The loop usually ends at its first row, so the settings
-- keep the planner from preparing to read all rows.
create or replace function {schema}retry_parked(consumer text) returns setof {schema}walpost_event language plpgsql rows 1
set jit = off set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off as $$
#variable_conflict use_variable
declare
  e {schema}parked_events;
begin
  perform {schema}walpost_check_call(consumer);
  e.consumer := consumer;
  for e.aggregate_type, e.aggregate_id, e.event_id in
    with waiting as not materialized (
      select * from {schema}parked_events p where p.consumer = consumer and p.resolved_at is null and p.reason <> 'too_old'
    ), first_unversioned as (
      select distinct on (aggregate_type, aggregate_id) * from waiting where aggregate_version is null
       order by aggregate_type, aggregate_id, aggregate_version, seq
    ), due as not materialized (
      select * from waiting w where w.next_attempt_at <= now() and not exists (
        select from {schema}consumer_positions p
         where (p.consumer, p.aggregate_type, p.aggregate_id) = (w.consumer, w.aggregate_type, w.aggregate_id)
           and p.version < w.aggregate_version - 1 offset 0) -- as a join, this is quadratic while the statistics are stale
    )
    (select aggregate_type, aggregate_id, event_id from due w
      where reason = 'failed' and (aggregate_version is not null or aggregate_id = '' or not exists (
        select from waiting o where (o.aggregate_type, o.aggregate_id) = (w.aggregate_type, w.aggregate_id) and o.seq < w.seq))
      order by next_attempt_at)
    union all
    select aggregate_type, aggregate_id, event_id from due where reason in ('gap', 'held') and aggregate_version is not null
    union all
    select aggregate_type, aggregate_id, event_id from first_unversioned where reason in ('gap', 'held') and next_attempt_at <= now()
  loop
    return query select * from {schema}walpost_release(e, retrying => true);
    exit when found;
  end loop;
end $$;
