-- walpost_release resolves and returns the parked events of e's aggregate in order, as far as they are ready.
-- The caller holds them in memory and applies them in one transaction, so after 1000 events or 16 MiB the rest is left to later calls.
create or replace function {schema}walpost_release(e {schema}parked_events, retrying boolean)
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
    head := {schema}walpost_lock_next(e, retrying, from_seq, from_version);
    exit when head.event_id is null;
    if released = 1000 or bytes >= 16 * 1024 * 1024 then
      update {schema}parked_events set next_attempt_at = now() where consumer = e.consumer and event_id = head.event_id;
      exit;
    end if;
    released := released + 1;
    bytes := bytes + coalesce(octet_length(head.key), 0) + coalesce(octet_length(head.value), 0) + octet_length(head.headers::text);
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

-- walpost_lock_parked locks and returns an event's row of parked_events, which may be resolved. It fails if there is none.
create or replace function {schema}walpost_lock_parked(name text, id uuid) returns {schema}parked_events language plpgsql as $$
declare
  e {schema}parked_events;
begin
  select * into e from {schema}parked_events where consumer = name and event_id = id for update;
  if not found then
    raise no_data_found using
      message = format('consumer %L has no parked event %L. If its handler fails, it may still be retried until RetryFor has passed', name, id),
      hint = 'To park a failing event sooner, restart the Go consumer with a shorter RetryFor. '
             'Otherwise check the name and the id: select * from consumer_failures';
  end if;
  return e;
end $$;

-- A session keeps its plans, so a sequential scan that was chosen for a nearly empty table would later read every parked event.
alter function {schema}receive_record(text, text, integer, bigint, bytea, bytea, text[], bytea[], timestamptz, boolean, boolean)
  set jit = off set enable_seqscan = off;

-- park_record records that the handler failed on an event, and schedules the next attempt. The caller has rolled back, and
-- afterwards repeats its call of receive_record or retry_parked. The record is needed only for an event that is not parked yet.
create or replace function {schema}park_record(
  consumer text, event_id uuid, why text,
  topic text default null, partition integer default null, "offset" bigint default null, key bytea default null, value bytea default null,
  header_names text[] default null, header_values bytea[] default null, record_time timestamptz default null,
  from_beginning boolean default false, any_id boolean default false
) returns void language plpgsql set jit = off set enable_seqscan = off as $$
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
   where p.consumer = consumer and p.event_id = event_id and p.reason in ('gap', 'held', 'failed')
     and (p.resolved_at is null) is true; -- rules out the partial indexes, which look empty while the statistics are stale
end $$;

-- walpost_version_12 is never called. It is created last, and so marks this version as complete.
create or replace function {schema}walpost_version_12() returns void language sql as '';
