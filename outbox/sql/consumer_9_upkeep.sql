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
  delete from {schema}parked_events t where t.consumer = consumer;
  delete from {schema}processed_events t where t.consumer = consumer;
  delete from {schema}consumer_positions t where t.consumer = consumer;
  delete from {schema}consumer_floors t where t.consumer = consumer;
  delete from {schema}consumer_starts t where t.consumer = consumer;
  delete from {schema}consumer_groups t where t.consumer = consumer;
end $$;

-- consumer_health counts the unresolved parked events. It is created last, and so marks this version as complete.
create or replace view {schema}consumer_health as
select consumer, reason, count(*) as events, extract(epoch from now() - min(parked_at))::float8 as oldest_seconds
  from {schema}parked_events where resolved_at is null group by consumer, reason;

-- The roles that may read parked_events may read consumer_health.
do $$
declare
  reader text;
begin
  for reader in
    select case grantee when 0 then 'public' else grantee::regrole::text end
      from pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
     where reltype = pg_typeof(null::{schema}parked_events) and privilege_type = 'SELECT'
  loop
    execute format('grant select on %s to %s', pg_typeof(null::{schema}consumer_health), reader);
  end loop;
end $$;
