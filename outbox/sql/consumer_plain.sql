-- walpost_obstacles has a row if walpost_decide might not apply an event although it is new and next: it is parked, its aggregate has
-- a parked event, or it begins an aggregate whose position may have been swept or whose start is in question. The planner inlines it.
create or replace function {schema}walpost_obstacles(e {schema}parked_events, from_beginning boolean) returns setof boolean language sql stable as $$
  select true
   where exists (select from {schema}parked_events p where p.consumer = e.consumer and p.event_id = e.event_id offset 0)
      or e.aggregate_id <> '' and exists (
           select from {schema}parked_events p
            where (p.consumer, p.aggregate_type, p.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id) and p.resolved_at is null offset 0)
      or e.aggregate_version = 1 and (
           exists (select from {schema}consumer_floors f where f.consumer = e.consumer and f.positions is not null offset 0)
           or from_beginning is null and exists (
                select from {schema}consumer_starts s
                 where (s.consumer, s.topic, s.partition) = (e.consumer, e.topic, e.kafka_partition) and s.began_late offset 0))
$$;

-- walpost_claim_plain is the short path of walpost_decide for an event with a version. It records the id if the event is new and
-- not parked, and then the version if that is the next. It returns what it has recorded: nothing, id or both.
-- It looks for parked events again after the insert, which may have waited for an instance that has parked this one.
create or replace function {schema}walpost_claim_plain(e {schema}parked_events, from_beginning boolean) returns text language plpgsql as $$
begin
  insert into {schema}processed_events (consumer, event_id) select e.consumer, e.event_id
   where not exists (select from {schema}parked_events where consumer = e.consumer and event_id = e.event_id) on conflict do nothing;
  if not found then
    return 'nothing';
  elsif e.aggregate_version > 1 then
    update {schema}consumer_positions set version = e.aggregate_version, updated_at = now()
     where (consumer, aggregate_type, aggregate_id, version) = (e.consumer, e.aggregate_type, e.aggregate_id, e.aggregate_version - 1)
       and not exists (select from {schema}parked_events where consumer = e.consumer and event_id = e.event_id);
  else
    insert into {schema}consumer_positions (consumer, aggregate_type, aggregate_id, version)
    select e.consumer, e.aggregate_type, e.aggregate_id, 1 where not exists (select from {schema}walpost_obstacles(e, from_beginning))
    on conflict do nothing;
  end if;
  return case when found then 'both' else 'id' end;
end $$;

-- walpost_claim_batch is walpost_claim_plain for all events of a batch, of which none is a replay. It records all or nothing, and
-- nothing if one of their aggregates has a parked event. Each position advances by its number of events, and must then be at their last version.
create or replace function {schema}walpost_claim_batch(events {schema}parked_events[], from_beginning boolean) returns boolean language plpgsql as $$
declare
  claimed bigint;
  is_next boolean;
begin
  insert into {schema}processed_events (consumer, event_id) select e.consumer, e.event_id from unnest(events) e
   where not exists (select from {schema}parked_events p where p.consumer = e.consumer and p.event_id = e.event_id offset 0)
  on conflict do nothing;
  get diagnostics claimed = row_count;
  if claimed < cardinality(events) then
    raise sqlstate 'WP003';
  end if;
  with numbered as (
    select consumer, aggregate_type, aggregate_id, aggregate_version,
           aggregate_version - row_number() over (partition by aggregate_type, aggregate_id order by ordinality) as expected
      from unnest(events) with ordinality where aggregate_version is not null
  ), runs as (
    select consumer, aggregate_type, aggregate_id, count(*) as length,
           case when min(expected) = max(expected) then max(aggregate_version) end as last_version
      from numbered group by aggregate_type, aggregate_id, consumer
  ), moved as (
    insert into {schema}consumer_positions as p (consumer, aggregate_type, aggregate_id, version)
    select consumer, aggregate_type, aggregate_id, length from runs order by aggregate_type, aggregate_id
    on conflict (consumer, aggregate_type, aggregate_id) do update set version = p.version + excluded.version, updated_at = now()
    returning aggregate_type, aggregate_id, version
  )
  select not exists (select aggregate_type, aggregate_id, last_version from runs except select * from moved) into is_next;
  if not is_next or exists (
       select from unnest(events) e, {schema}walpost_obstacles(e, from_beginning)
       union all
       select from {schema}consumer_floors f, unnest(events) e
        where f.consumer = events[1].consumer and e.aggregate_version is null and {schema}walpost_event_time(e, false) < f.floor) then
    raise sqlstate 'WP003';
  end if;
  return true;
exception when sqlstate 'WP003' or numeric_value_out_of_range then -- undoes the writes
  return false;
end $$;
