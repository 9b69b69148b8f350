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
