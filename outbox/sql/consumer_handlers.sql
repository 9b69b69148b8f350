-- walpost_check_handlers refuses anything but an object that has an array of aggregate types for each event type.
create or replace function {schema}walpost_check_handlers(handlers jsonb) returns void language plpgsql as $$
begin
  if jsonb_typeof(handlers) is distinct from 'object' or handlers @? 'strict $.* ? (@.type() != "array")'
     or handlers @? 'strict $.*[*] ? (@.type() != "string")' then
    raise invalid_parameter_value using message = 'handlers must be a JSON object with an array of aggregate types for each event type',
      hint = 'Pass a value such as {"OrderPlaced": ["order"], "Paid": [""]}, in which "" stands for any aggregate type.';
  end if;
end $$;

-- store_handlers makes the events of an instance's handlers wait for a handler for the next keep, and charges the time since
-- the last call to the other stored types. A long pause is not charged, because no instance may have been running.
-- An expired type is kept for a day, so that its ignored events can be reported.
create or replace function {schema}store_handlers(consumer text, kafka_group text, handlers jsonb, keep interval default '5 minutes')
returns void language plpgsql as $$
#variable_conflict use_variable
declare
  longest_pause constant interval := '2 minutes';
  remembered    constant numeric := 24 * 60 * 60;
  stored        jsonb;
  pause         interval;
begin
  perform {schema}walpost_check_handlers(handlers);
  if (btrim(consumer) <> '' and octet_length(consumer) <= 255 and kafka_group <> '' and keep >= '0') is not true then
    raise invalid_parameter_value using message = 'store_handlers needs a consumer''s name of 1 to 255 bytes, a group, and a keep that is not negative';
  end if;
  insert into {schema}consumer_groups (consumer, kafka_group) values (consumer, kafka_group) on conflict do nothing;
  select g.handlers, greatest(now() - g.handlers_at, '0') into stored, pause
    from {schema}consumer_groups g where g.consumer = consumer for update;
  update {schema}consumer_groups g set handlers_at = greatest(g.handlers_at, now()), handlers = (
    with former as (
      select types.key as event_type, aggregates.key as aggregate_type,
             aggregates.value::numeric - case when pause > longest_pause then 0 else extract(epoch from pause) end as seconds
        from jsonb_each(stored) types, jsonb_each(types.value) aggregates
    ), renewed as (
      select distinct types.key as event_type, aggregate_type, extract(epoch from keep) as seconds
        from jsonb_each(handlers) types, jsonb_array_elements_text(types.value) aggregate_type
    ), merged as (
      select event_type, jsonb_object_agg(aggregate_type, coalesce(renewed.seconds, former.seconds)) as aggregates
        from former full join renewed using (event_type, aggregate_type)
       where coalesce(renewed.seconds, former.seconds) > -remembered group by event_type
    )
    select coalesce(jsonb_object_agg(event_type, aggregates), '{}') from merged)
   where g.consumer = consumer;
end $$;

-- walpost_has_handler is true if an instance's handlers include one for the event. A caller that passes none takes every event.
create or replace function {schema}walpost_has_handler(handlers jsonb, event_type text, aggregate_type text)
returns boolean language sql immutable as $$
  select handlers is null or (handlers -> event_type ?| array['', aggregate_type]) is true
$$;

-- walpost_seconds_left returns for how long an event waits for a handler, by the column consumer_groups.handlers.
-- The result is not positive if the event's type has expired, and null if it is not stored.
create or replace function {schema}walpost_seconds_left(stored jsonb, event_type text, aggregate_type text)
returns numeric language sql immutable as $$
  select greatest((stored -> event_type -> '')::numeric, (stored -> event_type -> aggregate_type)::numeric)
$$;

-- walpost_type_state returns handled if some instance has lately had a handler for the event, retired if one had
-- within the last day, and otherwise unknown.
create or replace function {schema}walpost_type_state(consumer text, event_type text, aggregate_type text)
returns text language plpgsql stable as $$
#variable_conflict use_variable
declare
  seconds numeric;
begin
  select {schema}walpost_seconds_left(g.handlers, event_type, aggregate_type) into seconds
    from {schema}consumer_groups g where g.consumer = consumer;
  return case when seconds > 0 then 'handled' when seconds <= 0 then 'retired' else 'unknown' end;
end $$;

-- walpost_decide_handler decides on an event that is next in its aggregate: apply, ignored, or unhandled if another instance
-- has its handler. An event without a type, or one that has failed, is never ignored: the caller fails it.
create or replace function {schema}walpost_decide_handler(e {schema}parked_events, handlers jsonb) returns text language plpgsql as $$
begin
  if {schema}walpost_has_handler(handlers, e.event_type, e.aggregate_type) then
    return 'apply';
  end if;
  perform {schema}walpost_check_handlers(handlers); -- a malformed list must not cause events to be ignored
  if {schema}walpost_type_state(e.consumer, e.event_type, e.aggregate_type) = 'handled' then
    return 'unhandled';
  end if;
  return case when e.event_type = '' or e.attempts > 0 or e.reason = 'failed' then 'apply' else 'ignored' end;
end $$;

-- walpost_await_handler leaves a parked event to the instances that have its handler.
create or replace function {schema}walpost_await_handler(e {schema}parked_events) returns void language plpgsql as $$
begin
  update {schema}parked_events set reason = 'unhandled', next_attempt_at = now() where consumer = e.consumer and event_id = e.event_id;
end $$;
