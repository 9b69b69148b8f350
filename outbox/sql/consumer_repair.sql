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
