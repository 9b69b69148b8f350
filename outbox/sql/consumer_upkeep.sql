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

{note later};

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

{revoke later};
