create index if not exists parked_events_arrival_idx on {schema}parked_events (consumer, aggregate_type, aggregate_id, seq)
 where resolved_at is null;

create index if not exists parked_events_waiting_idx on {schema}parked_events (consumer, next_attempt_at)
 where resolved_at is null and reason in ('gap', 'held');

-- walpost_due lists the parked events whose next attempt is due, and whether a missing version or an earlier event blocks them.
-- The planner inlines it. "offset 0" keeps each subquery a lookup of one row.
create or replace function {schema}walpost_due(for_consumer text, ignore_versions boolean)
returns table (event_id uuid, aggregate_type text, aggregate_id text, reason text, next_attempt_at timestamptz, blocked boolean)
language sql stable as $$
  select e.event_id, e.aggregate_type, e.aggregate_id, e.reason, e.next_attempt_at,
         case when e.aggregate_version is null or ignore_versions then e.aggregate_id <> '' and exists (
           select from {schema}parked_events o
            where (o.consumer, o.aggregate_type, o.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
              and o.resolved_at is null and o.reason <> 'too_old' and o.seq < e.seq offset 0)
         else exists (
           select from {schema}consumer_positions p
            where (p.consumer, p.aggregate_type, p.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
              and p.version < e.aggregate_version - 1 offset 0)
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
-- Whatever unblocks an event also releases it or makes it due. Older programs and manual updates rely on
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

-- retry_parked returns the events of one aggregate that is due, as rows of receive_record, or no rows if none is due.
-- Its query finds candidates, and walpost_release decides. The loop usually ends at its first row, so the settings
-- keep the planner from preparing to read all rows. Of the waiting events, those that a repair has just made due come first.
create or replace function {schema}retry_parked(consumer text) returns setof {schema}walpost_event language plpgsql rows 1
set jit = off set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off as $$
declare
  e {schema}parked_events;
begin
  perform {schema}walpost_check_call(consumer);
  e.consumer := consumer;
  for e.aggregate_type, e.aggregate_id, e.event_id in
    (select aggregate_type, aggregate_id, event_id from {schema}walpost_due(consumer, false)
      where reason = 'failed' and not blocked order by next_attempt_at)
    union all
    (select aggregate_type, aggregate_id, event_id from {schema}walpost_due(consumer, false)
      where reason in ('gap', 'held') and not blocked order by next_attempt_at desc)
  loop
    perform pg_advisory_xact_lock_shared({schema}walpost_postpone_lock(consumer));
    return query select * from {schema}walpost_release(e, retrying => true);
    if found then
      return;
    end if;
  end loop;
  perform {schema}walpost_postpone_blocked(consumer, false);
end $$;
