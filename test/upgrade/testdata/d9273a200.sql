SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;
CREATE SCHEMA walpost;
ALTER SCHEMA walpost OWNER TO {name}_owner;
CREATE TYPE public.walpost_event AS (
	outcome text,
	event_id uuid,
	event_type text,
	aggregate_type text,
	aggregate_id text,
	aggregate_version bigint,
	payload bytea,
	schema_version integer,
	occurred_at timestamp with time zone,
	tenant_id text,
	traceparent text,
	tracestate text,
	header_names text[],
	header_values bytea[],
	topic text,
	key bytea,
	reason text
);
ALTER TYPE public.walpost_event OWNER TO {name}_owner;
CREATE FUNCTION public.check_bookmark(consumer text, topic text, partition integer, "position" bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
begin
  if num_nulls(consumer, topic, partition, "position") > 0 then
    raise invalid_parameter_value using message = 'a bookmark needs a consumer, a topic, a partition and a position';
  end if;
  perform from consumer_starts t
   where (t.consumer, t.topic, t.partition) = (consumer, topic, partition) and t.next_offset >= "position";
  if not found then
    raise sqlstate 'WP001' using
      message = format('the bookmark of %s/%s is missing or below offset %s, as after a restore or a failover', topic, partition, "position"),
      hint = 'Roll back, and call open_partition for each assigned partition.';
  end if;
end $$;
ALTER FUNCTION public.check_bookmark(consumer text, topic text, partition integer, "position" bigint) OWNER TO {name}_owner;
CREATE FUNCTION public.continue_at(for_consumer text, at_event uuid) RETURNS void
    LANGUAGE plpgsql
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_sort TO 'off'
    AS $$
#variable_conflict use_column
declare
  e       parked_events;
  earlier parked_events;
begin
  select * into e from parked_events where consumer = for_consumer and event_id = at_event and (resolved_at is null) is true;
  if e.aggregate_version is null then
    raise exception 'consumer % has no parked event % with a version', for_consumer, at_event using errcode = 'no_data_found',
      hint = 'See what waits: select * from parked_events where resolved_at is null';
  end if;
  insert into consumer_positions as p (consumer, aggregate_type, aggregate_id, version)
  values (for_consumer, e.aggregate_type, e.aggregate_id, e.aggregate_version - 1)
  on conflict (consumer, aggregate_type, aggregate_id) do update set version = greatest(p.version, excluded.version), updated_at = now();
  for earlier in
    select * from parked_events
     where consumer = for_consumer and aggregate_type = e.aggregate_type and aggregate_id = e.aggregate_id
       and aggregate_version < e.aggregate_version and resolved_at is null order by aggregate_version, seq for update
  loop
    perform walpost_resolve(earlier, 'discarded: the aggregate goes on at ' || at_event);
  end loop;
  update parked_events set reason = 'gap', next_attempt_at = now(), begun = 0
   where consumer = for_consumer and event_id = at_event and (resolved_at is null) is true;
end $$;
ALTER FUNCTION public.continue_at(for_consumer text, at_event uuid) OWNER TO {name}_owner;
CREATE FUNCTION public.continue_at_first(for_consumer text) RETURNS bigint
    LANGUAGE sql
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    AS $$
  select count(continue_at(for_consumer, e.event_id)) -- of each aggregate whose beginning is missing
    from (select distinct on (aggregate_type, aggregate_id) * from parked_events
           where consumer = for_consumer and resolved_at is null and aggregate_version is not null
           order by aggregate_type, aggregate_id, aggregate_version, seq) e
   where e.aggregate_version > 1 and e.reason = 'gap' and (
           select version from consumer_positions p
            where (p.consumer, p.aggregate_type, p.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)) = 0
$$;
ALTER FUNCTION public.continue_at_first(for_consumer text) OWNER TO {name}_owner;
CREATE FUNCTION public.open_partition(consumer text, kafka_group text, topic text, partition integer, group_offset bigint, group_metadata text, earliest bigint, OUT start_offset bigint, OUT mark text, OUT warning text) RETURNS record
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
declare
  s      consumer_starts;
  marked boolean;
begin
  perform walpost_check_call(consumer);
  if (kafka_group <> '' and topic <> '' and partition >= 0 and earliest >= 0) is not true then
    raise invalid_parameter_value using message = 'open_partition needs a group, a topic, a partition and its earliest offset';
  end if;
  perform walpost_join(consumer, kafka_group);
  insert into consumer_starts (consumer, topic, partition, start_offset, log_offset, tries)
  values (consumer, topic, partition, -1, -1, 0) on conflict do nothing;
  select * into s from consumer_starts t where (t.consumer, t.topic, t.partition) = (consumer, topic, partition) for update;
  s.next_offset := nullif(s.next_offset, -1);
  group_offset := case when group_offset >= 0 then group_offset end;
  mark := 'walpost:' || consumer;
  marked := group_offset is not null and group_metadata is not distinct from mark;
  start_offset := greatest(case when marked then least(group_offset, s.next_offset) else group_offset end, earliest);
  warning := topic || '/' || partition || ': ' || walpost_start_warning(s.next_offset, group_offset, marked, earliest);
  if group_offset is null then
    perform walpost_check_restart(s, start_offset, s.next_offset);
  end if;
  if s.next_offset is null or not marked and (start_offset > s.next_offset or start_offset < s.first_offset) then
    s.first_offset := case when start_offset > earliest then start_offset else 0 end;
    s.first_checksum := 0;
  end if;
  update consumer_starts t
     set next_offset = start_offset, first_offset = s.first_offset, first_checksum = s.first_checksum, updated_at = now(),
         sample_offset = case when marked then s.sample_offset end, -- a Go consumer's sample may be from another log
         sample_checksum = case when marked then s.sample_checksum end,
         began_late = start_offset > 0 and (s.next_offset is null or s.began_late)
   where (t.consumer, t.topic, t.partition) = (consumer, topic, partition);
end $$;
ALTER FUNCTION public.open_partition(consumer text, kafka_group text, topic text, partition integer, group_offset bigint, group_metadata text, earliest bigint, OUT start_offset bigint, OUT mark text, OUT warning text) OWNER TO {name}_owner;
CREATE FUNCTION public.park_record(consumer text, event_id uuid, why text, topic text DEFAULT NULL::text, partition integer DEFAULT NULL::integer, "offset" bigint DEFAULT NULL::bigint, key bytea DEFAULT NULL::bytea, value bytea DEFAULT NULL::bytea, header_names text[] DEFAULT NULL::text[], header_values bytea[] DEFAULT NULL::bytea[], record_time timestamp with time zone DEFAULT NULL::timestamp with time zone, from_beginning boolean DEFAULT true, any_id boolean DEFAULT false) RETURNS void
    LANGUAGE plpgsql
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    AS $$
#variable_conflict use_variable
declare
  e parked_events;
begin
  perform walpost_check_call(consumer);
  if exists (select from processed_events p
              where p.consumer = consumer and p.event_id = event_id and p.xmin = pg_current_xact_id_if_assigned()::xid) then
    raise invalid_transaction_state using message = format('this transaction records event %s as applied. Roll it back first', event_id);
  end if;
  if topic is not null then
    e := walpost_read_record(consumer, topic, partition, "offset", key, value, header_names, header_values, record_time, any_id);
  end if;
  if e.event_id = event_id then
    if (walpost_decide(walpost_dated(e, header_names, header_values), header_names, from_beginning)).verdict
       in ('apply', 'gap', 'held') then
      delete from processed_events p where p.consumer = consumer and p.event_id = event_id;
      e.reason := 'failed';
      perform walpost_park(e, header_names, header_values);
    end if;
  elsif not exists (select from parked_events p where p.consumer = consumer and p.event_id = event_id) then
    raise no_data_found using message = format('consumer %s has not parked event %s. Pass the event''s record too', consumer, event_id);
  end if;
  update parked_events p -- finds no row if another instance has applied the event meanwhile
     set reason = 'failed', error = left(coalesce(why, ''), 2000), attempts = p.attempts + 1, begun = 0,
         next_attempt_at = now() + least(greatest(now() - p.parked_at, interval '1 minute'), interval '1 hour')
   where p.consumer = consumer and p.event_id = event_id and p.reason in ('gap', 'held', 'failed')
     and (p.resolved_at is null) is true; -- rules out the partial indexes, which look empty while the statistics are stale
end $$;
ALTER FUNCTION public.park_record(consumer text, event_id uuid, why text, topic text, partition integer, "offset" bigint, key bytea, value bytea, header_names text[], header_values bytea[], record_time timestamp with time zone, from_beginning boolean, any_id boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.receive_batch(consumer text, "position" bigint, topic text, partition integer, offsets bigint[], keys bytea[], payloads bytea[], header_counts integer[], header_names text[], header_values bytea[], record_millis bigint[], from_beginning boolean DEFAULT true, any_id boolean DEFAULT false) RETURNS SETOF public.walpost_event
    LANGUAGE plpgsql
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    AS $$
declare
  passed   integer := 0; -- the headers of the earlier records
  names    text[];
  contents bytea[];
  e        parked_events;
  received walpost_event;
  blocked  boolean;
begin
  perform walpost_check_call(consumer);
  if (cardinality(offsets) > 0
      and cardinality(offsets) = all (array[cardinality(keys), cardinality(payloads), cardinality(header_counts), cardinality(record_millis)])
      and (select sum(n) from unnest(header_counts) n) = all (array[cardinality(header_names), cardinality(header_values)])) is not true then
    raise invalid_parameter_value using message = 'receive_batch needs at least one record, and its arrays need an element for each record or header';
  end if;
  perform walpost_move_bookmark(consumer, topic, partition, "position", offsets[1], offsets[cardinality(offsets)]);
  for i in 1 .. cardinality(offsets) loop
    names := '{}';
    contents := '{}';
    for h in 1 .. header_counts[i] loop -- a slice would read the arrays from their start
      names[h] := header_names[passed + h];
      contents[h] := header_values[passed + h];
    end loop;
    passed := passed + header_counts[i];
    e := walpost_read_record(consumer, topic, partition, offsets[i], keys[i], payloads[i], names, contents,
      to_timestamp(nullif(record_millis[i], -1) / 1000.0), any_id);
    received := walpost_receive(e, names, contents, from_beginning);
    blocked := received.outcome = 'gap';
    if not blocked and walpost_may_release(e, received.outcome) then
      blocked := exists (select from walpost_release_up_to(e, retrying => false, room => 0));
    end if;
    if blocked then
      raise sqlstate 'WP003' using message = format('record at %s/%s offset %s is parked or releases parked events', topic, partition, offsets[i]),
        hint = 'Roll back, and pass each record to receive_one.';
    end if;
    return next received;
  end loop;
end $$;
ALTER FUNCTION public.receive_batch(consumer text, "position" bigint, topic text, partition integer, offsets bigint[], keys bytea[], payloads bytea[], header_counts integer[], header_names text[], header_values bytea[], record_millis bigint[], from_beginning boolean, any_id boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.receive_next(consumer text, "position" bigint, topic text, partition integer, "offset" bigint, key bytea, value bytea, header_names text[], header_values bytea[], record_time timestamp with time zone, from_beginning boolean DEFAULT true, any_id boolean DEFAULT false) RETURNS SETOF public.walpost_event
    LANGUAGE plpgsql ROWS 1
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    AS $$
begin
  perform walpost_move_bookmark(consumer, topic, partition, "position", "offset", "offset");
  return query select * from receive_record(
    consumer, topic, partition, "offset", key, value, header_names, header_values, record_time, from_beginning, any_id);
end $$;
ALTER FUNCTION public.receive_next(consumer text, "position" bigint, topic text, partition integer, "offset" bigint, key bytea, value bytea, header_names text[], header_values bytea[], record_time timestamp with time zone, from_beginning boolean, any_id boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.receive_one(consumer text, "position" bigint, topic text, partition integer, "offset" bigint, key bytea, value bytea, header_names text[], header_values bytea[], record_time timestamp with time zone, from_beginning boolean DEFAULT true, any_id boolean DEFAULT false) RETURNS SETOF public.walpost_event
    LANGUAGE plpgsql ROWS 1
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    AS $$
declare
  e        parked_events;
  received walpost_event;
begin
  perform walpost_check_call(consumer);
  if "position" is not null then
    perform walpost_move_bookmark(consumer, topic, partition, "position", "offset", "offset");
  end if;
  e := walpost_read_record(consumer, topic, partition, "offset", key, value, header_names, header_values, record_time, any_id);
  received := walpost_receive(e, header_names, header_values, from_beginning);
  return next received;
  if walpost_may_release(e, received.outcome) then
    return query select * from walpost_release_up_to(e, retrying => false, room => 0);
  end if;
end $$;
ALTER FUNCTION public.receive_one(consumer text, "position" bigint, topic text, partition integer, "offset" bigint, key bytea, value bytea, header_names text[], header_values bytea[], record_time timestamp with time zone, from_beginning boolean, any_id boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.receive_record(consumer text, topic text, partition integer, "offset" bigint, key bytea, value bytea, header_names text[], header_values bytea[], record_time timestamp with time zone, from_beginning boolean DEFAULT true, any_id boolean DEFAULT false) RETURNS SETOF public.walpost_event
    LANGUAGE plpgsql ROWS 1
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    AS $$
declare
  e        parked_events;
  received walpost_event;
begin
  perform walpost_check_call(consumer);
  e := walpost_read_record(consumer, topic, partition, "offset", key, value, header_names, header_values, record_time, any_id);
  received := walpost_receive(e, header_names, header_values, from_beginning);
  if received.outcome = 'tombstone' then
    return;
  end if;
  received.reason := case received.outcome when 'gap' then received.reason end;
  return next received;
  if walpost_may_release(e, received.outcome) then
    return query select * from walpost_release(e, retrying => false);
  end if;
end $$;
ALTER FUNCTION public.receive_record(consumer text, topic text, partition integer, "offset" bigint, key bytea, value bytea, header_names text[], header_values bytea[], record_time timestamp with time zone, from_beginning boolean, any_id boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.reset_consumer(consumer text) RETURNS void
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
begin
  perform walpost_check_call(consumer);
  if not walpost_is_known(consumer) then
    raise warning 'consumer % is unknown, so there is nothing to reset', quote_literal(consumer) using hint = 'Check the name.';
  end if;
  delete from parked_events t where t.consumer = consumer;
  delete from processed_events t where t.consumer = consumer;
  delete from consumer_positions t where t.consumer = consumer;
  delete from consumer_floors t where t.consumer = consumer;
  delete from consumer_starts t where t.consumer = consumer;
  delete from consumer_groups t where t.consumer = consumer;
end $$;
ALTER FUNCTION public.reset_consumer(consumer text) OWNER TO {name}_owner;
CREATE FUNCTION public.retry_events(consumer text, event_id uuid DEFAULT NULL::uuid, event_type text DEFAULT NULL::text, error_like text DEFAULT NULL::text) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
declare
  e       parked_events;
  matched bigint;
begin
  perform walpost_check_call(consumer);
  if event_id is not null then
    e := walpost_lock_parked(consumer, event_id);
    if e.event_type <> event_type or e.error not like error_like then
      return 0;
    end if;
    return walpost_retry_event(e)::integer;
  end if;
  with postponed as ( -- an event that is due already may be in a handler, so it is only counted
    update parked_events p set next_attempt_at = now()
     where p.consumer = consumer and p.resolved_at is null and p.reason = 'failed'
       and p.next_attempt_at > now() and p.next_attempt_at < 'infinity'
       and (event_type is null or p.event_type = event_type) and (error_like is null or p.error like error_like)
    returning 1
  )
  select count(*) + (select count(*) from postponed) into matched from parked_events p
   where p.consumer = consumer and p.resolved_at is null and p.reason = 'failed' and p.next_attempt_at <= now()
     and (event_type is null or p.event_type = event_type) and (error_like is null or p.error like error_like);
  if matched = 0 and not walpost_is_known(consumer) then
    raise no_data_found using message = format('consumer %L is unknown', consumer),
      hint = 'Check the name: select * from consumer_failures';
  end if;
  return matched;
end $$;
ALTER FUNCTION public.retry_events(consumer text, event_id uuid, event_type text, error_like text) OWNER TO {name}_owner;
CREATE FUNCTION public.retry_one(consumer text, event_id uuid DEFAULT NULL::uuid) RETURNS SETOF public.walpost_event
    LANGUAGE plpgsql ROWS 1
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    AS $$
#variable_conflict use_variable
declare
  e parked_events;
begin
  if event_id is null then
    return query select * from walpost_retry(consumer, only_first => true);
    return;
  end if;
  perform walpost_check_call(consumer);
  select p.consumer, p.event_id, p.aggregate_type, p.aggregate_id into e.consumer, e.event_id, e.aggregate_type, e.aggregate_id
    from parked_events p where p.consumer = consumer and p.event_id = event_id;
  perform pg_advisory_xact_lock_shared(walpost_postpone_lock(consumer));
  return query select * from walpost_release_up_to(e, retrying => true, room => 1);
end $$;
ALTER FUNCTION public.retry_one(consumer text, event_id uuid) OWNER TO {name}_owner;
CREATE FUNCTION public.retry_parked(consumer text) RETURNS SETOF public.walpost_event
    LANGUAGE sql ROWS 1
    AS $$
  select * from walpost_retry(consumer, only_first => false)
$$;
ALTER FUNCTION public.retry_parked(consumer text) OWNER TO {name}_owner;
CREATE FUNCTION public.skip_event(consumer text, event_id uuid, why text, ignore_versions boolean DEFAULT false) RETURNS void
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
declare
  e         parked_events;
  following uuid;
begin
  perform walpost_check_call(consumer);
  if why is null then
    raise invalid_parameter_value using message = 'skip_event needs a reason, which is stored with the event';
  end if;
  perform pg_advisory_xact_lock_shared(walpost_postpone_lock(consumer));
  e := walpost_lock_parked(consumer, event_id);
  if e.resolved_at is not null then
    raise no_data_found using message = format('event %s is already resolved: %s', event_id, e.resolution);
  end if;
  if e.reason <> 'too_old' then
    perform walpost_claim_head(e, ignore_versions);
  end if;
  perform walpost_resolve(e, 'discarded: ' || left(why, 2000));
  foreach following in array walpost_heads(e, ignore_versions) loop
    perform from parked_events p -- an instance that has locked the event will release it
     where p.consumer = consumer and p.event_id = following and p.reason in ('gap', 'held') for update skip locked;
    continue when not found;
    update parked_events p set next_attempt_at = now() where p.consumer = consumer and p.event_id = following;
  end loop;
end $$;
ALTER FUNCTION public.skip_event(consumer text, event_id uuid, why text, ignore_versions boolean) OWNER TO {name}_owner;
CREATE PROCEDURE public.sweep_consumer(IN consumer text, IN keep interval)
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
declare
  margin constant interval := '1 hour'; -- for clocks that differ, and for long transactions
  cutoff constant timestamptz := now() - keep;
begin
  if coalesce(consumer, '') = '' or keep is null or cutoff + margin >= now() then
    raise invalid_parameter_value using message = 'sweep_consumer needs a consumer''s name, and a keep of more than one hour',
      hint = 'Keep ids for longer than the topic and the outbox keep events.';
  end if;
  if not walpost_is_known(consumer) then
    raise warning 'consumer % is unknown, so there is nothing to sweep', quote_literal(consumer) using hint = 'Check the name.';
  end if;
  insert into consumer_floors as f (consumer, floor) values (sweep_consumer.consumer, cutoff + margin)
  on conflict (consumer) do update set floor = greatest(f.floor, excluded.floor);
  commit;
  call walpost_sweep_table(pg_typeof(null::processed_events), 'processed_at', consumer, cutoff);
  call walpost_sweep_table(pg_typeof(null::parked_events), 'resolved_at', consumer, cutoff);
end $$;
ALTER PROCEDURE public.sweep_consumer(IN consumer text, IN keep interval) OWNER TO {name}_owner;
CREATE FUNCTION public.try_open_partition(consumer text, kafka_group text, topic text, partition integer, group_offset bigint, group_metadata text, earliest bigint) RETURNS TABLE(start_offset bigint, mark text, warning text, lost bigint)
    LANGUAGE plpgsql ROWS 1
    SET lock_timeout TO '250ms'
    AS $$
#variable_conflict use_variable
declare
  bookmark bigint;
  marked   boolean;
begin
  select nullif(t.next_offset, -1) into bookmark from consumer_starts t
   where (t.consumer, t.topic, t.partition) = (consumer, topic, partition) for update;
  select * into start_offset, mark, warning
    from open_partition(consumer, kafka_group, topic, partition, group_offset, group_metadata, earliest);
  group_offset := case when group_offset >= 0 then group_offset end;
  marked := group_offset is not null and group_metadata is not distinct from mark;
  lost := greatest(0, earliest - walpost_first_unread(bookmark, group_offset, marked),
                   case when marked and bookmark is null then group_offset - earliest end);
  return next;
exception when lock_not_available then
end $$;
ALTER FUNCTION public.try_open_partition(consumer text, kafka_group text, topic text, partition integer, group_offset bigint, group_metadata text, earliest bigint) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_check_call(consumer text) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  if consumer is null or btrim(consumer) = '' or octet_length(consumer) > 255 then
    raise invalid_parameter_value using message = 'the consumer''s name must have 1 to 255 bytes';
  end if;
  if current_setting('transaction_isolation') <> 'read committed' then
    raise feature_not_supported using message = 'the consumer''s functions need the isolation level read committed';
  end if;
end $$;
ALTER FUNCTION public.walpost_check_call(consumer text) OWNER TO {name}_owner;
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE public.consumer_starts (
    consumer text NOT NULL,
    topic text NOT NULL,
    partition integer NOT NULL,
    start_offset bigint NOT NULL,
    log_offset bigint NOT NULL,
    tries integer NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    failing_since timestamp with time zone,
    failing uuid,
    next_offset bigint,
    sample_offset bigint,
    sample_checksum bigint,
    workers jsonb,
    first_offset bigint,
    first_checksum bigint,
    began_late boolean DEFAULT false NOT NULL
)
WITH (fillfactor='50');
ALTER TABLE public.consumer_starts OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_check_restart(s public.consumer_starts, restart bigint, reached bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  if restart < s.first_offset then
    raise sqlstate 'WP002' using
      message = format('%s/%s may have been recreated or truncated, and consumer %L began at offset %s, so it cannot tell which records are new',
                       s.topic, s.partition, s.consumer, s.first_offset),
      hint = format('Stop the group, and reset the partition''s offset: to %s if the topic still has the records that the consumer has read, '
                    'and otherwise as in docs/reference/go-runner.md#recreated-and-truncated-topics.', reached);
  end if;
end $$;
ALTER FUNCTION public.walpost_check_restart(s public.consumer_starts, restart bigint, reached bigint) OWNER TO {name}_owner;
CREATE TABLE public.parked_events (
    seq bigint NOT NULL,
    consumer text NOT NULL,
    event_id uuid NOT NULL,
    aggregate_type text NOT NULL,
    aggregate_id text NOT NULL,
    aggregate_version bigint,
    event_type text NOT NULL,
    schema_version integer NOT NULL,
    occurred_at timestamp with time zone,
    tenant_id text,
    traceparent text,
    tracestate text,
    topic text NOT NULL,
    kafka_partition integer NOT NULL,
    kafka_offset bigint NOT NULL,
    record_time timestamp with time zone,
    key bytea,
    value bytea,
    headers jsonb DEFAULT '[]'::jsonb NOT NULL,
    reason text NOT NULL,
    error text DEFAULT ''::text NOT NULL,
    attempts integer DEFAULT 0 NOT NULL,
    parked_at timestamp with time zone DEFAULT now() NOT NULL,
    resolved_at timestamp with time zone,
    resolved_by text,
    resolution text,
    next_attempt_at timestamp with time zone DEFAULT (now() + '00:01:00'::interval) NOT NULL,
    begun integer DEFAULT 0 NOT NULL,
    CONSTRAINT parked_events_reason_check CHECK ((reason = ANY (ARRAY['gap'::text, 'failed'::text, 'crash'::text, 'held'::text, 'too_old'::text])))
);
ALTER TABLE public.parked_events OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_check_start(e public.parked_events) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  perform from consumer_starts where (consumer, topic, partition) = (e.consumer, e.topic, e.kafka_partition) and began_late;
  if not found then
    return;
  end if;
  if e.aggregate_version > 1 or not exists (select from consumer_positions where consumer = e.consumer) then
    raise sqlstate 'WP002' using
      message = format('record at %s/%s offset %s: the group began this partition above offset 0, '
                       'so the version 1 of older aggregates may never arrive', e.topic, e.kafka_partition, e.kafka_offset),
      hint = 'Set from_beginning to false to begin each aggregate at the first version that arrives, '
             'or to true to park its events until version 1 arrives.';
  end if;
end $$;
ALTER FUNCTION public.walpost_check_start(e public.parked_events) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_claim_head(e public.parked_events, ignore_versions boolean) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  head    uuid := (walpost_heads(e, ignore_versions))[1];
  reached bigint;
begin
  if head <> e.event_id then
    raise object_not_in_prerequisite_state using message = format('event %s waits for event %s', e.event_id, head),
      hint = 'Retry or skip the earlier event first.';
  end if;
  insert into processed_events (consumer, event_id) values (e.consumer, e.event_id) on conflict do nothing;
  if e.aggregate_version is not null and ignore_versions is not true then
    reached := walpost_lock_position(e, e.aggregate_version - 1);
  end if;
  if reached < e.aggregate_version - 1 then
    raise object_not_in_prerequisite_state using message = format('event %s waits for version %s', e.event_id, reached + 1),
      hint = 'Publish that version again, or give it up with continue_at. If the consumer ignores versions, pass ignore_versions => true.';
  end if;
  update consumer_positions set version = e.aggregate_version, updated_at = now()
   where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id) and version < e.aggregate_version;
end $$;
ALTER FUNCTION public.walpost_claim_head(e public.parked_events, ignore_versions boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_dated(e public.parked_events, header_names text[], header_values bytea[]) RETURNS public.parked_events
    LANGUAGE plpgsql
    AS $$
begin
  if e.occurred_at is null and header_names @> '{walpost-row-time}' then
    e.occurred_at := walpost_time(walpost_header(header_names, header_values, '{walpost-row-time}'));
  end if;
  return e;
end $$;
ALTER FUNCTION public.walpost_dated(e public.parked_events, header_names text[], header_values bytea[]) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_decide(e public.parked_events, header_names text[], from_beginning boolean, OUT verdict text, OUT parked_as text) RETURNS record
    LANGUAGE plpgsql
    AS $$
declare
  replayed boolean := header_names @> '{walpost-replay}';
  is_new   boolean;
begin
  perform from parked_events where consumer = e.consumer and event_id = e.event_id for update;
  insert into processed_events (consumer, event_id) values (e.consumer, e.event_id) on conflict do nothing;
  is_new := found;
  -- The insert has waited for any other instance with this event, which may have parked it.
  select case when resolved_at is null then reason end into parked_as
    from parked_events where consumer = e.consumer and event_id = e.event_id;
  if not is_new then
    verdict := walpost_decide_known(e, parked_as, from_beginning);
  elsif e.aggregate_version is null then
    verdict := walpost_decide_unversioned(e, parked_as, replayed);
  else
    verdict := walpost_decide_versioned(e, parked_as, replayed, from_beginning);
  end if;
  if is_new and verdict <> 'apply' then
    delete from processed_events where consumer = e.consumer and event_id = e.event_id;
  end if;
end $$;
ALTER FUNCTION public.walpost_decide(e public.parked_events, header_names text[], from_beginning boolean, OUT verdict text, OUT parked_as text) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_decide_known(e public.parked_events, parked_as text, from_beginning boolean) RETURNS text
    LANGUAGE plpgsql
    AS $$
declare
  reached bigint;
begin
  select version into reached from consumer_positions
   where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id);
  if coalesce(reached, case when from_beginning is not false then 0 end) = e.aggregate_version - 1 then
    perform walpost_lock_position(e, 0);
    return case when parked_as is null then 'reused' else 'parked' end;
  end if;
  return 'duplicate';
end $$;
ALTER FUNCTION public.walpost_decide_known(e public.parked_events, parked_as text, from_beginning boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_decide_parked(e public.parked_events, reached bigint) RETURNS text
    LANGUAGE plpgsql
    AS $$
begin
  if reached < e.aggregate_version - 1 then
    return 'gap';
  elsif reached >= e.aggregate_version then
    perform from processed_events where consumer = e.consumer and event_id = e.event_id;
    return case when found then 'duplicate' else 'stale' end;
  end if;
  insert into processed_events (consumer, event_id) values (e.consumer, e.event_id) on conflict do nothing;
  if found then
    return 'apply';
  elsif e.aggregate_version is null then
    return 'duplicate';
  end if;
  return case e.reason when 'gap' then 'apply' else 'gap' end; -- a reused id waits until continue_at sets the reason gap
end $$;
ALTER FUNCTION public.walpost_decide_parked(e public.parked_events, reached bigint) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_decide_unversioned(e public.parked_events, parked_as text, replayed boolean) RETURNS text
    LANGUAGE plpgsql
    AS $$
begin
  if parked_as is not null then
    return 'parked';
  elsif walpost_is_too_old(e, replayed) then
    return 'too_old';
  elsif e.aggregate_id = '' then
    return 'apply';
  end if;
  perform from parked_events -- the lock waits for an instance that is releasing the aggregate
   where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
     and resolved_at is null and reason <> 'too_old' order by aggregate_version, seq limit 1 for share;
  return case when found then 'held' else 'apply' end;
end $$;
ALTER FUNCTION public.walpost_decide_unversioned(e public.parked_events, parked_as text, replayed boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_decide_versioned(e public.parked_events, parked_as text, replayed boolean, from_beginning boolean) RETURNS text
    LANGUAGE plpgsql
    AS $$
declare
  held    boolean := false;
  reached bigint;
begin
  if e.aggregate_version = 1 then -- parked rows are locked before the position
    held := walpost_follows_unversioned(e);
  end if;
  reached := walpost_lock_position(e, null);
  if parked_as <> 'gap' then
    return case when reached >= e.aggregate_version then 'stale' else 'parked' end;
  end if;
  if reached is null then
    if from_beginning is null then
      perform walpost_check_start(e);
    end if;
    if from_beginning is not false and e.aggregate_version > 1 then
      reached := walpost_lock_position(e, 0);
    elsif walpost_is_too_old(e, replayed) then
      return 'too_old';
    else
      if e.aggregate_version > 1 then
        held := walpost_follows_unversioned(e);
      end if;
      reached := walpost_lock_position(e, e.aggregate_version - 1);
    end if;
  end if;
  return case when reached >= e.aggregate_version then 'stale' when reached < e.aggregate_version - 1 then 'gap'
              when held and parked_as is null then 'held' else 'apply' end;
end $$;
ALTER FUNCTION public.walpost_decide_versioned(e public.parked_events, parked_as text, replayed boolean, from_beginning boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_due(for_consumer text, ignore_versions boolean) RETURNS TABLE(event_id uuid, aggregate_type text, aggregate_id text, reason text, next_attempt_at timestamp with time zone, blocked boolean)
    LANGUAGE sql STABLE
    AS $$
  select e.event_id, e.aggregate_type, e.aggregate_id, e.reason, e.next_attempt_at,
         case when e.aggregate_version is null or ignore_versions then e.aggregate_id <> '' and exists (
           select from parked_events o
            where (o.consumer, o.aggregate_type, o.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
              and o.resolved_at is null and o.reason <> 'too_old' and o.seq < e.seq offset 0)
         else exists (
           select from consumer_positions p
            where (p.consumer, p.aggregate_type, p.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
              and p.version < e.aggregate_version - 1 offset 0)
           or walpost_is_first_version(e.aggregate_version, e.reason) and (
           select o.aggregate_version is null from parked_events o
            where (o.consumer, o.aggregate_type, o.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
              and o.resolved_at is null and o.reason <> 'too_old' order by o.seq limit 1)
         end
    from parked_events e
   where e.consumer = for_consumer and e.resolved_at is null and e.next_attempt_at <= now()
$$;
ALTER FUNCTION public.walpost_due(for_consumer text, ignore_versions boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_first_unread(bookmark bigint, group_offset bigint, marked boolean) RETURNS bigint
    LANGUAGE sql
    AS $$
  select case when marked or group_offset is null then coalesce(bookmark, group_offset) else group_offset end
$$;
ALTER FUNCTION public.walpost_first_unread(bookmark bigint, group_offset bigint, marked boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_follows_unversioned(e public.parked_events) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
declare
  unversioned boolean;
begin
  select aggregate_version is null into unversioned from parked_events
   where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
     and resolved_at is null and reason <> 'too_old' order by seq limit 1;
  if unversioned then
    select aggregate_version is null into unversioned from parked_events
     where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
       and resolved_at is null and reason <> 'too_old' order by seq limit 1 for share;
  end if;
  return unversioned is true;
end $$;
ALTER FUNCTION public.walpost_follows_unversioned(e public.parked_events) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_hashed_id(aggregate_type text, aggregate_id text, id bytea) RETURNS uuid
    LANGUAGE plpgsql STRICT
    AS $$
declare
  part  bytea;
  parts bytea := '';
  hash  bytea;
begin
  foreach part in array array[convert_to(aggregate_type, 'UTF8'), convert_to(aggregate_id, 'UTF8'), id] loop
    parts := parts || int4send(length(part)) || part;
  end loop;
  hash := substr(sha256(parts), 1, 16);
  hash := set_byte(hash, 6, (get_byte(hash, 6) & 15) | 128);
  hash := set_byte(hash, 8, (get_byte(hash, 8) & 63) | 128);
  return encode(hash, 'hex')::uuid;
end $$;
ALTER FUNCTION public.walpost_hashed_id(aggregate_type text, aggregate_id text, id bytea) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_header(header_names text[], header_values bytea[], aliases text[]) RETURNS bytea
    LANGUAGE plpgsql STRICT
    AS $$
declare
  first bytea := header_values[array_position(header_names, aliases[1])];
  name  text;
  i     integer;
begin
  if substr(first, 1, 1) <> all ('{"{","\"",""}') then -- the relay's own headers need no search, and are not JSON
    return first;
  elsif not header_names && aliases then
    return null;
  end if;
  foreach name in array aliases loop
    foreach i in array array_positions(header_names, name) loop
      if header_values[i] is not null then
        return nullif(walpost_unwrap(header_values[i]), '');
      end if;
    end loop;
  end loop;
  return null;
end $$;
ALTER FUNCTION public.walpost_header(header_names text[], header_values bytea[], aliases text[]) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_heads(e public.parked_events, ignore_versions boolean) RETURNS uuid[]
    LANGUAGE plpgsql
    AS $$
begin
  if e.aggregate_id = '' then
    return array[e.event_id];
  end if;
  return array(
    with waiting as not materialized (
      select event_id, aggregate_version, seq from parked_events
       where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
         and resolved_at is null and reason <> 'too_old'
    )
    select event_id from (select * from waiting order by seq limit 1) earliest where aggregate_version is null or ignore_versions
    union all
    (select event_id from waiting order by aggregate_version, seq limit 1));
end $$;
ALTER FUNCTION public.walpost_heads(e public.parked_events, ignore_versions boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_is_first_version(version bigint, reason text) RETURNS boolean
    LANGUAGE sql IMMUTABLE
    AS $$
  select reason = 'held' or version = 1 and reason <> 'gap'
$$;
ALTER FUNCTION public.walpost_is_first_version(version bigint, reason text) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_is_known(name text) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
begin
  if exists (select from parked_events where consumer = name)
     or exists (select from processed_events where consumer = name) then
    return true;
  end if;
  return exists (select from consumer_groups where consumer = name)
      or exists (select from consumer_positions where consumer = name);
exception when insufficient_privilege then
  return false;
end $$;
ALTER FUNCTION public.walpost_is_known(name text) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_is_too_old(e public.parked_events, replayed boolean) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
declare
  bound timestamptz;
begin
  select case when e.aggregate_version is null then floor else positions end into bound
    from consumer_floors where consumer = e.consumer;
  if bound is null then
    return false;
  elsif substr(e.event_id::text, 15, 1) = '7' then -- the id begins with its time in milliseconds
    return to_timestamp(('x' || replace(left(e.event_id::text, 13), '-', ''))::bit(48)::bigint / 1000.0) < bound;
  end if;
  return coalesce(e.occurred_at, case when not replayed then e.record_time end, '-infinity') < bound;
end $$;
ALTER FUNCTION public.walpost_is_too_old(e public.parked_events, replayed boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_join(name text, joining text) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  registered text;
begin
  insert into consumer_groups (consumer, kafka_group) values (name, joining) on conflict do nothing;
  select kafka_group into registered from consumer_groups where consumer = name;
  if registered <> joining then
    raise sqlstate 'WP002' using
      message = format('the name %L belongs to the consumer group %L, not %L: each group would treat the other''s events as duplicates',
                       name, registered, joining),
      hint = format('Give each group its own consumer name. If the group was renamed: delete from consumer_groups where consumer = %L', name);
  end if;
end $$;
ALTER FUNCTION public.walpost_join(name text, joining text) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_json_payload(envelope bytea) RETURNS bytea
    LANGUAGE plpgsql STRICT
    AS $$
declare
  masked text;
begin
  -- PostgreSQL's parser refuses some bytes and \u escapes, so they pass through it as % and three octal digits.
  masked := translate(replace(encode(envelope, 'escape'), '%', '\045'), '\', '%');
  masked := replace(replace(masked, '%%', '\'), '\\', '%134%134');
  masked := regexp_replace(masked, '\\(?=u[0-9a-fA-F]{4})', '%134', 'g');
  if strpos(masked, '%000') > 0 or array(select distinct json_object_keys(masked::json) order by 1) <> '{payload,schema}' then
    return null;
  end if;
  masked := masked::json -> 'payload';
  return decode(translate(replace(masked, '\', '%134'), '%', '\'), 'escape');
exception when data_exception or program_limit_exceeded then
  return null;
end $$;
ALTER FUNCTION public.walpost_json_payload(envelope bytea) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_json_string(quoted bytea) RETURNS bytea
    LANGUAGE plpgsql STRICT
    AS $_$
declare
  literal text;
begin
  if encode(quoted, 'escape') ~ '^"[^"\\\x01-\x1f]*"$' then -- ASCII without escapes
    return substr(quoted, 2, length(quoted) - 2);
  end if;
  literal := convert_from(walpost_valid_utf8(quoted, each_byte => true), 'UTF8')::json::text;
  literal := replace(literal, '\\', '\u005c'); -- every remaining backslash begins an escape
  -- Surrogate pairs are spelled with \U while the lone surrogates are replaced.
  literal := regexp_replace(literal, '\\u(d[89ab]..)\\u(d[c-f]..)', '\\U\1\\U\2', 'gi');
  literal := replace(regexp_replace(literal, '\\u[dD][89a-fA-F]..', '\\ufffd', 'g'), '\U', '\u');
  return (select string_agg(convert_to(part, 'UTF8'), '\x00'::bytea order by n)
            from json_array_elements_text(('[' || replace(literal, '\u0000', '","') || ']')::json) with ordinality as parts (part, n));
exception when data_exception or feature_not_supported then
  return null;
end $_$;
ALTER FUNCTION public.walpost_json_string(quoted bytea) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_keep_stale(e public.parked_events, header_names text[], header_values bytea[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
declare
  by_id parked_events := walpost_dated(e, header_names, header_values);
begin
  by_id.aggregate_version := null; -- selects the floor of the ids
  if walpost_is_too_old(by_id, header_names @> '{walpost-replay}')
     or exists (select from parked_events where consumer = e.consumer and event_id = e.event_id) then
    return;
  end if;
  e.reason := 'gap';
  perform walpost_park(e, header_names, header_values);
  perform walpost_resolve(e, 'stale');
end $$;
ALTER FUNCTION public.walpost_keep_stale(e public.parked_events, header_names text[], header_values bytea[]) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_key(name bytea, source bytea, longest integer) RETURNS text
    LANGUAGE plpgsql STRICT
    AS $$
begin
  if length(name) <= longest then
    begin
      return convert_from(name, 'UTF8');
    exception when data_exception then -- the name is not text
    end;
  end if;
  return 'sha256:' || encode(sha256(source), 'hex');
end $$;
ALTER FUNCTION public.walpost_key(name bytea, source bytea, longest integer) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_lock_next(e public.parked_events, retrying boolean, from_seq bigint, from_version bigint) RETURNS public.parked_events
    LANGUAGE plpgsql
    AS $$
declare
  candidates uuid[];
  candidate  uuid;
  head       parked_events;
begin
  if e.aggregate_id = '' then -- events without a key do not wait for each other
    candidates := array[e.event_id];
  else
    with waiting as not materialized (
      select event_id, aggregate_version, reason, seq from parked_events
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
      (select event_id from lowest where not (walpost_is_first_version(aggregate_version, reason) and exists (select from earliest)))
    ] into candidates;
  end if;
  foreach candidate in array array_remove(candidates, null) loop
    select * into head from parked_events where consumer = e.consumer and event_id = candidate for update skip locked;
    if head.resolved_at is null and (head.reason in ('gap', 'held') or retrying and head.reason = 'failed' and head.next_attempt_at <= now()) then
      return head;
    end if;
  end loop;
  return null;
end $$;
ALTER FUNCTION public.walpost_lock_next(e public.parked_events, retrying boolean, from_seq bigint, from_version bigint) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_lock_parked(name text, id uuid) RETURNS public.parked_events
    LANGUAGE plpgsql
    AS $$
declare
  e parked_events;
begin
  select * into e from parked_events where consumer = name and event_id = id for update;
  if not found then
    raise no_data_found using
      message = format('consumer %L has no parked event %L. If its handler fails, it may still be retried until RetryFor has passed', name, id),
      hint = 'To park a failing event sooner, restart the Go consumer with a shorter RetryFor. '
             'Otherwise check the name and the id: select * from consumer_failures';
  end if;
  return e;
end $$;
ALTER FUNCTION public.walpost_lock_parked(name text, id uuid) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_lock_position(e public.parked_events, initial bigint) RETURNS bigint
    LANGUAGE plpgsql
    AS $$
declare
  reached bigint;
begin
  if initial is null then
    select version into reached from consumer_positions
     where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id) for update;
  else
    insert into consumer_positions as p (consumer, aggregate_type, aggregate_id, version)
    values (e.consumer, e.aggregate_type, e.aggregate_id, initial)
    on conflict (consumer, aggregate_type, aggregate_id) do update set version = p.version
    returning version into reached;
  end if;
  return reached;
end $$;
ALTER FUNCTION public.walpost_lock_position(e public.parked_events, initial bigint) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_may_release(e public.parked_events, outcome text) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
begin
  perform from parked_events
   where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id) and resolved_at is null
   order by aggregate_version, seq limit 1;
  if not found then
    return false;
  elsif outcome <> 'gap' then -- an event that is parked unblocks nothing
    perform pg_advisory_xact_lock_shared(walpost_postpone_lock(e.consumer));
  end if;
  return true;
end $$;
ALTER FUNCTION public.walpost_may_release(e public.parked_events, outcome text) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_move_bookmark(consumer text, topic text, partition integer, "position" bigint, first_offset bigint, last_offset bigint) RETURNS void
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_variable
begin
  update consumer_starts t
     set next_offset = case when first_offset < "position" then last_offset + 1 else greatest(t.next_offset, last_offset + 1) end, updated_at = now()
   where (t.consumer, t.topic, t.partition) = (consumer, topic, partition) and t.next_offset >= "position";
  if not found then
    perform check_bookmark(consumer, topic, partition, "position");
  elsif first_offset < "position" then
    perform walpost_check_restart(t, first_offset, "position") from consumer_starts t
     where (t.consumer, t.topic, t.partition) = (consumer, topic, partition);
  end if;
end $$;
ALTER FUNCTION public.walpost_move_bookmark(consumer text, topic text, partition integer, "position" bigint, first_offset bigint, last_offset bigint) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_number(bytes bytea, lowest bigint, highest bigint) RETURNS bigint
    LANGUAGE plpgsql STRICT
    AS $_$
declare
  digits text := encode(bytes, 'escape');
begin
  if digits !~ '^\+?[0-9]+$' or length(ltrim(digits, '+0')) > 19 then
    return null;
  end if;
  return case when digits::numeric between lowest and highest then digits::bigint end;
end $_$;
ALTER FUNCTION public.walpost_number(bytes bytea, lowest bigint, highest bigint) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_park(e public.parked_events, header_names text[], header_values bytea[]) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  delete from parked_events -- a decision on an old event stands when the event is replayed
   where consumer = e.consumer and event_id = e.event_id and resolved_at is not null and (e.reason <> 'too_old' or resolution = 'stale');
  select jsonb_agg(jsonb_build_object('k', name, 'v', replace(encode(content, 'base64'), chr(10), '')) order by n) into e.headers
    from unnest(header_names, header_values) with ordinality as header (name, content, n);
  insert into parked_events (consumer, event_id, aggregate_type, aggregate_id, aggregate_version, event_type, schema_version,
    occurred_at, tenant_id, traceparent, tracestate, topic, kafka_partition, kafka_offset, record_time, key, value, headers,
    reason, error, next_attempt_at)
  values (e.consumer, e.event_id, e.aggregate_type, e.aggregate_id, e.aggregate_version, e.event_type, e.schema_version,
    e.occurred_at, e.tenant_id, e.traceparent, e.tracestate, e.topic, e.kafka_partition, e.kafka_offset, e.record_time, e.key, e.value, e.headers,
    e.reason, coalesce(e.error, ''), coalesce(e.next_attempt_at, now() + interval '1 minute'))
  on conflict do nothing;
end $$;
ALTER FUNCTION public.walpost_park(e public.parked_events, header_names text[], header_values bytea[]) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_postpone_blocked(consumer text, ignore_versions boolean) RETURNS void
    LANGUAGE plpgsql
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    AS $$
#variable_conflict use_variable
declare
  short_queue constant integer := 100;
  batch       constant integer := 5000;
  seen        record;
begin
  perform from walpost_due(consumer, ignore_versions)
   where reason in ('gap', 'held') order by next_attempt_at offset short_queue limit 1;
  if not found or not pg_try_advisory_xact_lock(walpost_postpone_lock(consumer)) then
    return;
  end if;
  for seen in
    select event_id, next_attempt_at from walpost_due(consumer, ignore_versions)
     where reason in ('gap', 'held') and blocked order by next_attempt_at limit batch
  loop
    perform from parked_events p -- continue_at may have changed the row meanwhile
     where p.consumer = consumer and p.event_id = seen.event_id and p.next_attempt_at = seen.next_attempt_at for update skip locked;
    continue when not found;
    update parked_events p
       set next_attempt_at = now() + least(greatest(now() - p.parked_at, interval '1 minute'), interval '1 hour')
     where p.consumer = consumer and p.event_id = seen.event_id;
  end loop;
end $$;
ALTER FUNCTION public.walpost_postpone_blocked(consumer text, ignore_versions boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_postpone_lock(consumer text) RETURNS bigint
    LANGUAGE sql IMMUTABLE
    AS $$
  select hashtextextended('walpost.postpone.' || consumer, 0)
$$;
ALTER FUNCTION public.walpost_postpone_lock(consumer text) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_read_record(consumer text, topic text, partition integer, "offset" bigint, key bytea, value bytea, names text[], contents bytea[], record_time timestamp with time zone, any_id boolean) RETURNS public.parked_events
    LANGUAGE plpgsql
    AS $$
declare
  e       parked_events;
  id      bytea := walpost_header(names, contents, '{id}');
  kind    bytea := walpost_header(names, contents, '{aggregate_type,aggregateType,aggregatetype}');
  version bytea := walpost_header(names, contents, '{aggregate_version,aggregateVersion,aggregateversion}');
  layout  bytea := walpost_header(names, contents, '{schema_version,schemaVersion,schemaversion}');
  fault   text;
begin
  if id is null and key is not null and value is null and array_dims(names) is not distinct from array_dims(contents) then
    return null;
  end if;
  if kind is null then
    kind := convert_to(regexp_replace(topic, '^.*?outbox\.event\.(?=.)', ''), 'UTF8');
  end if;
  e.consumer := consumer;
  e.topic := topic;
  e.kafka_partition := partition;
  e.kafka_offset := "offset";
  e.key := key;
  e.value := value;
  e.record_time := case when isfinite(record_time) then record_time end;
  e.aggregate_type := walpost_key(kind, kind, 255);
  e.aggregate_id := coalesce(walpost_key(walpost_unwrap(key), key, 2048), '');
  e.aggregate_version := case when e.aggregate_id <> '' then walpost_number(version, 1, 9223372036854775807) end;
  e.schema_version := coalesce(walpost_number(layout, 1, 2147483647), 1);
  e.occurred_at := walpost_time(walpost_header(names, contents, '{occurred_at,occurredAt,occurredat}'));
  e.event_type := coalesce(walpost_text(
    walpost_header(names, contents, '{event_type,eventType,eventtype,type,ce_type,event-type}')), '');
  e.tenant_id := nullif(walpost_text(walpost_header(names, contents, '{tenant_id,tenantId,tenant}')), '');
  e.traceparent := nullif(walpost_text(walpost_header(names, contents, '{traceparent}')), '');
  e.tracestate := nullif(walpost_text(walpost_header(names, contents, '{tracestate}')), '');
  e.event_id := walpost_uuid(id);
  if e.event_id is null and any_id then
    e.event_id := walpost_hashed_id(e.aggregate_type, e.aggregate_id, id);
  end if;
  if topic is null or partition is null or "offset" is null then
    fault := 'its place is incomplete. Pass its topic, partition and offset';
  elsif array_dims(names) is distinct from array_dims(contents) then
    fault := 'header_names and header_values differ in length. Pass one value, or null, for each name';
  elsif id is null then
    fault := 'it has no id header, so it is not an event. Consume only outbox topics, or move the group''s offset past this record';
  elsif e.event_id is null then
    fault := format('its id "%s" is not a UUID. Pass any_id => true to accept such ids', encode(substr(id, 1, 60), 'escape'));
  else
    return e;
  end if;
  raise invalid_parameter_value using message = format('record at %s/%s offset %s: %s', topic, partition, "offset", fault);
end $$;
ALTER FUNCTION public.walpost_read_record(consumer text, topic text, partition integer, "offset" bigint, key bytea, value bytea, names text[], contents bytea[], record_time timestamp with time zone, any_id boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_receive(e public.parked_events, header_names text[], header_values bytea[], from_beginning boolean) RETURNS public.walpost_event
    LANGUAGE plpgsql
    AS $$
declare
  decision record;
begin
  if e.event_id is null then
    return walpost_result('tombstone', e, null, null);
  end if;
  decision := walpost_decide(walpost_dated(e, header_names, header_values), header_names, from_beginning);
  if decision.verdict = 'apply' and e.aggregate_version is not null then
    update consumer_positions p set version = e.aggregate_version, updated_at = now()
     where (p.consumer, p.aggregate_type, p.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id);
  end if;
  if decision.verdict in ('apply', 'stale', 'duplicate') then
    if decision.parked_as is not null and decision.verdict <> 'duplicate' then
      perform walpost_resolve(e, decision.verdict);
      select reason, attempts into e.reason, e.attempts from parked_events where consumer = e.consumer and event_id = e.event_id;
    elsif decision.verdict = 'stale' then
      perform walpost_keep_stale(e, header_names, header_values);
    end if;
    return walpost_result(decision.verdict, e, header_names, header_values);
  end if;
  e.reason := coalesce(decision.parked_as, decision.verdict);
  if decision.verdict = 'reused' then
    e.reason := 'failed';
    e.error := 'another event had this id, and was applied';
    e.next_attempt_at := 'infinity';
  end if;
  perform walpost_park(e, header_names, header_values);
  return walpost_result('gap', e, header_names, header_values);
end $$;
ALTER FUNCTION public.walpost_receive(e public.parked_events, header_names text[], header_values bytea[], from_beginning boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_release(e public.parked_events, retrying boolean) RETURNS SETOF public.walpost_event
    LANGUAGE plpgsql
    AS $$
declare
  released walpost_event;
begin
  for released in select * from walpost_release_up_to(e, retrying, 1000) where outcome <> 'due' loop
    released.reason := null;
    return next released;
  end loop;
end $$;
ALTER FUNCTION public.walpost_release(e public.parked_events, retrying boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_release_up_to(e public.parked_events, retrying boolean, room integer) RETURNS SETOF public.walpost_event
    LANGUAGE plpgsql
    AS $$
declare
  head         parked_events;
  outcome      text;
  reached      bigint;
  from_seq     bigint := 0;
  from_version bigint := 0;
  released     integer := 0;
  bytes        bigint := 0;
begin
  loop
    head := walpost_lock_next(e, retrying, from_seq, from_version);
    exit when head.event_id is null;
    if head.aggregate_version is null then
      from_seq := head.seq;
    else
      from_version := head.aggregate_version;
      reached := coalesce(reached, walpost_lock_position(e, null), walpost_lock_position(e, from_version - 1));
    end if;
    if released = room or bytes >= 16 * 1024 * 1024 then
      exit when reached < head.aggregate_version - 1;
      update parked_events set next_attempt_at = now() where consumer = e.consumer and event_id = head.event_id;
      head.value := null;
      return next walpost_result('due', head, null, null);
      exit;
    end if;
    released := released + 1;
    bytes := bytes + coalesce(octet_length(head.key), 0) + coalesce(octet_length(head.value), 0) + octet_length(head.headers::text);
    outcome := walpost_decide_parked(head, reached);
    exit when outcome = 'gap';
    reached := greatest(reached, head.aggregate_version);
    perform walpost_resolve(head, outcome);
    return next (select walpost_result(outcome, head, array_agg(h->>'k' order by n), array_agg(decode(h->>'v', 'base64') order by n))
                   from jsonb_array_elements(head.headers) with ordinality as header (h, n));
  end loop;
  update consumer_positions set version = reached, updated_at = now()
   where (consumer, aggregate_type, aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id) and version < reached;
end $$;
ALTER FUNCTION public.walpost_release_up_to(e public.parked_events, retrying boolean, room integer) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_resolve(e public.parked_events, outcome text) RETURNS void
    LANGUAGE plpgsql
    AS $$
begin
  update parked_events
     set resolved_at = now(), resolved_by = session_user, resolution = case outcome when 'apply' then 'applied' else outcome end
   where consumer = e.consumer and event_id = e.event_id;
end $$;
ALTER FUNCTION public.walpost_resolve(e public.parked_events, outcome text) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_result(outcome text, e public.parked_events, header_names text[], header_values bytea[]) RETURNS public.walpost_event
    LANGUAGE plpgsql
    AS $$
begin
  return row(outcome, e.event_id, e.event_type, e.aggregate_type, e.aggregate_id, e.aggregate_version, e.value,
    e.schema_version, e.occurred_at, e.tenant_id, e.traceparent, e.tracestate,
    coalesce(header_names, '{}'), coalesce(header_values, '{}'), e.topic, e.key,
    case when e.attempts > 0 then 'failed' else e.reason end)::walpost_event;
end $$;
ALTER FUNCTION public.walpost_result(outcome text, e public.parked_events, header_names text[], header_values bytea[]) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_retry(consumer text, only_first boolean) RETURNS SETOF public.walpost_event
    LANGUAGE plpgsql ROWS 1
    SET jit TO 'off'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET enable_sort TO 'off'
    AS $$
declare
  e parked_events;
begin
  perform walpost_check_call(consumer);
  e.consumer := consumer;
  for e.aggregate_type, e.aggregate_id, e.event_id in
    (select aggregate_type, aggregate_id, event_id from walpost_due(consumer, false)
      where reason = 'failed' and not blocked order by next_attempt_at)
    union all
    (select aggregate_type, aggregate_id, event_id from walpost_due(consumer, false)
      where reason in ('gap', 'held') and not blocked order by next_attempt_at desc)
  loop
    perform pg_advisory_xact_lock_shared(walpost_postpone_lock(consumer));
    if only_first then
      return query select * from walpost_release_up_to(e, retrying => true, room => 1);
    else
      return query select * from walpost_release(e, retrying => true);
    end if;
    if found then
      return;
    end if;
  end loop;
  perform walpost_postpone_blocked(consumer, false);
end $$;
ALTER FUNCTION public.walpost_retry(consumer text, only_first boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_retry_event(e public.parked_events) RETURNS boolean
    LANGUAGE plpgsql
    AS $$
begin
  if e.resolved_at is not null then
    raise warning 'event % is already resolved: %', e.event_id, e.resolution;
  elsif e.reason in ('gap', 'held') then
    raise warning 'event % has not failed: it waits for an earlier event of its aggregate', e.event_id;
  elsif e.next_attempt_at = 'infinity' then
    raise warning 'event % is never retried: %', e.event_id, e.error using hint = 'Apply it with continue_at, or call skip_event.';
  else
    update parked_events
       set reason = 'failed', next_attempt_at = now(), begun = 0,
           error = case reason when 'too_old' then 'released from too_old by ' || session_user else error end
     where consumer = e.consumer and event_id = e.event_id;
    return true;
  end if;
  return false;
end $$;
ALTER FUNCTION public.walpost_retry_event(e public.parked_events) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_start_warning(bookmark bigint, group_offset bigint, marked boolean, earliest bigint) RETURNS text
    LANGUAGE plpgsql
    AS $$
declare
  unread bigint := walpost_first_unread(bookmark, group_offset, marked);
begin
  if unread < earliest then
    return format('the records from offset %s to %s were removed before they were read. Replay their events from the outbox table, '
                  'and set the topic''s retention above the consumer''s longest downtime', unread, earliest - 1);
  elsif marked and bookmark is null then
    return format('the database has no copy of the group''s offset %s, and may lack the effects of earlier records. '
                  'See docs/reference/go-runner.md#partitions-without-a-bookmark', group_offset);
  elsif marked and bookmark < group_offset then
    return format('the database''s bookmark is below the group''s offset %s, as after a restore or a failover. Reading again from offset %s',
                  group_offset, bookmark);
  elsif group_offset is null and bookmark > earliest then
    return format('the group has no offset, so the topic may have been recreated. Reading again from offset %s', earliest);
  end if;
  return null;
end $$;
ALTER FUNCTION public.walpost_start_warning(bookmark bigint, group_offset bigint, marked boolean, earliest bigint) OWNER TO {name}_owner;
CREATE PROCEDURE public.walpost_sweep_table(IN row_type regtype, IN time_column text, IN consumer text, IN cutoff timestamp with time zone)
    LANGUAGE plpgsql
    AS $_$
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
end $_$;
ALTER PROCEDURE public.walpost_sweep_table(IN row_type regtype, IN time_column text, IN consumer text, IN cutoff timestamp with time zone) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_text(bytes bytea) RETURNS text
    LANGUAGE plpgsql STRICT
    AS $$
begin
  return convert_from(bytes, 'UTF8');
exception
  when character_not_in_repertoire then
    bytes := decode(replace(replace(encode(bytes, 'escape'), '\\', '\134'), '\000', ''), 'escape');
    return walpost_text(walpost_valid_utf8(bytes, each_byte => false));
  when untranslatable_character then -- the database's encoding lacks a character
    return encode(bytes, 'escape');
end $$;
ALTER FUNCTION public.walpost_text(bytes bytea) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_time(bytes bytea) RETURNS timestamp with time zone
    LANGUAGE plpgsql STRICT
    AS $_$
declare
  spelled text := encode(bytes, 'escape');
  part    text[];
  clock   timestamp;
  shift   interval;
  micros  bigint;
begin
  -- The relay's own spellings need no captures, which are slow.
  if spelled ~ '^2\d{3}-\d\d-\d\d[T ](?:[01]\d|2[0-3]):\d\d:[0-5]\d(?:\.\d{1,6})?(?:Z|\+00)$' and spelled not like '%T%+00' then
    return spelled::timestamptz;
  end if;
  part := regexp_match(spelled, '^(\d{4})-(\d\d)-(\d\d)(?:T| +)((?:[01]?\d|2[0-3]):[0-5]\d:[0-5]\d)(?:[.,](\d+))?'
                                '(?:Z|([+-])([01]\d|2[0-4])(?::([0-5]\d|60))?(?::([0-5]\d|60))?)$');
  if part is null or spelled ~ 'T.*[+-]..(:..:..)?$' then -- an offset of RFC 3339 has hours and minutes
    micros := walpost_number(bytes, 1000000000000001, 99999999999999999);
    return to_timestamp(micros / 1000000) + micros % 1000000 * interval '1 microsecond';
  end if;
  clock := make_date(coalesce(nullif(part[1]::integer, 0), -1), part[2]::integer, part[3]::integer)
           + concat(part[4], '.' || left(part[5], 6))::time;
  shift := concat('0', part[7], ' hours 0', part[8], ' minutes 0', part[9], ' seconds');
  clock := case part[6] when '-' then clock + shift else clock - shift end;
  return nullif(clock, '0001-01-01') at time zone 'UTC';
exception when data_exception then -- a day that the month lacks
  return null;
end $_$;
ALTER FUNCTION public.walpost_time(bytes bytea) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_unwrap(bytes bytea) RETURNS bytea
    LANGUAGE plpgsql STRICT
    AS $$
declare
  payload bytea;
begin
  if substr(bytes, 1, 1) = '{' then
    payload := walpost_json_payload(bytes);
    bytes := case when payload = 'null' then '' else coalesce(payload, bytes) end;
  end if;
  if substr(bytes, 1, 1) = '"' then
    return coalesce(walpost_json_string(bytes), bytes);
  end if;
  return bytes;
end $$;
ALTER FUNCTION public.walpost_unwrap(bytes bytea) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_uuid(bytes bytea) RETURNS uuid
    LANGUAGE plpgsql STRICT
    AS $$
declare
  spelled text := encode(case length(bytes) when 38 then substr(bytes, 2, 36) else bytes end, 'escape');
begin
  if length(bytes) = 45 and lower(spelled collate "C") like 'urn:uuid:%' then
    spelled := substr(spelled, 10);
  end if;
  if spelled like '________-____-____-____-____________' then
    spelled := replace(spelled, '-', '');
  end if;
  if length(spelled) <> 32 or spelled ~ '[^0-9a-fA-F]' then
    return null;
  end if;
  return case spelled when repeat('0', 32) then repeat('f', 32) else spelled end::uuid; -- in Go, the nil UUID means no id
end $$;
ALTER FUNCTION public.walpost_uuid(bytes bytea) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_valid_utf8(bytes bytea, each_byte boolean) RETURNS bytea
    LANGUAGE sql STRICT
    AS $_$
  select decode(coalesce(string_agg(case when valid then hex else 'efbfbd' end, '' order by n), ''), 'hex')
    from (select n, hex, valid, lag(valid, 1, true) over (order by n) as follows_valid
            from regexp_matches(encode(bytes, 'hex'),
                   '(?:c[2-9a-f]|d.)[89ab].'
                   '|(?:e0[ab]|ed[89]|e[1-9abcef][89ab]).[89ab].'
                   '|(?:f0[9ab]|f[123][89ab]|f48).[89ab].[89ab].'
                   '|..', 'g') with ordinality as matches (m, n),
                 lateral (select m[1] as hex, m[1] !~ '^[89a-f].$' as valid) as token) as tokens
   where valid or each_byte or follows_valid
$_$;
ALTER FUNCTION public.walpost_valid_utf8(bytes bytea, each_byte boolean) OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_version_12() RETURNS void
    LANGUAGE sql
    AS $$$$;
ALTER FUNCTION public.walpost_version_12() OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_version_13() RETURNS void
    LANGUAGE sql
    AS $$$$;
ALTER FUNCTION public.walpost_version_13() OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_version_14() RETURNS void
    LANGUAGE sql
    AS $$$$;
ALTER FUNCTION public.walpost_version_14() OWNER TO {name}_owner;
CREATE FUNCTION public.walpost_version_15() RETURNS void
    LANGUAGE sql
    AS $$$$;
ALTER FUNCTION public.walpost_version_15() OWNER TO {name}_owner;
CREATE FUNCTION walpost.append_only() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  raise exception '%.% is append-only: % is refused', tg_table_schema, tg_table_name, lower(tg_op)
    using errcode = 'restrict_violation', hint = 'An event is a fact: write another one.';
end $$;
ALTER FUNCTION walpost.append_only() OWNER TO {name}_owner;
CREATE FUNCTION walpost.keep_unpublished() RETURNS trigger
    LANGUAGE plpgsql
    AS $$
begin
  if tg_op = 'TRUNCATE' and not exists (select from walpost.quarantine where state in ('refused', 'behind', 'topic')) then
    return null;
  end if;
  raise exception 'walpost.quarantine has events that are not published yet, and that nobody else keeps' using errcode = 'restrict_violation',
    hint = '"walpost quarantine list" shows them; "walpost quarantine retry" publishes them, "walpost quarantine discard" gives them up';
end $$;
ALTER FUNCTION walpost.keep_unpublished() OWNER TO {name}_owner;
CREATE FUNCTION walpost.sign_operation() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  new.at := clock_timestamp();
  new.role := session_user;
  new.operator := new.operator || ' from ' || coalesce(host(inet_client_addr()), 'the server');
  return new;
end $$;
ALTER FUNCTION walpost.sign_operation() OWNER TO {name}_owner;
CREATE TABLE public.processed_events (
    consumer text NOT NULL,
    event_id uuid NOT NULL,
    processed_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL
);
ALTER TABLE public.processed_events OWNER TO {name}_owner;
CREATE VIEW public.consumer_failures AS
 SELECT consumer,
    reason,
    event_type,
    error,
    count(*) AS events,
    (EXTRACT(epoch FROM (now() - min(parked_at))))::double precision AS oldest_seconds,
    (array_agg(event_id ORDER BY seq))[1] AS example_id
   FROM ( SELECT parked_events.consumer,
            parked_events.reason,
            parked_events.event_type,
            parked_events.error,
            parked_events.parked_at,
            parked_events.event_id,
            parked_events.seq
           FROM public.parked_events
          WHERE (parked_events.resolved_at IS NULL)
        UNION ALL
         SELECT e.consumer,
            'stale'::text,
            e.event_type,
            'its aggregate was already at this version or a later one'::text,
            e.parked_at,
            e.event_id,
            e.seq
           FROM public.parked_events e
          WHERE ((e.resolution = 'stale'::text) AND (e.resolved_at > (now() - '1 day'::interval)) AND (NOT (EXISTS ( SELECT
                   FROM public.processed_events p
                  WHERE ((p.consumer = e.consumer) AND (p.event_id = e.event_id))
                 OFFSET 0))))) failures
  GROUP BY consumer, reason, event_type, error;
ALTER VIEW public.consumer_failures OWNER TO {name}_owner;
CREATE TABLE public.consumer_floors (
    consumer text NOT NULL,
    floor timestamp with time zone NOT NULL,
    positions timestamp with time zone
);
ALTER TABLE public.consumer_floors OWNER TO {name}_owner;
CREATE TABLE public.consumer_groups (
    consumer text NOT NULL,
    kafka_group text NOT NULL,
    since timestamp with time zone DEFAULT now() NOT NULL
);
ALTER TABLE public.consumer_groups OWNER TO {name}_owner;
CREATE VIEW public.consumer_health AS
 SELECT consumer,
    reason,
    count(*) AS events,
    (EXTRACT(epoch FROM (now() - min(parked_at))))::double precision AS oldest_seconds
   FROM public.parked_events
  WHERE (resolved_at IS NULL)
  GROUP BY consumer, reason;
ALTER VIEW public.consumer_health OWNER TO {name}_owner;
CREATE TABLE public.consumer_positions (
    consumer text NOT NULL,
    aggregate_type text NOT NULL,
    aggregate_id text NOT NULL,
    version bigint NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL
)
WITH (fillfactor='70');
ALTER TABLE public.consumer_positions OWNER TO {name}_owner;
CREATE TABLE public.effects (
    id bigint NOT NULL,
    n integer NOT NULL
);
ALTER TABLE public.effects OWNER TO {name}_owner;
ALTER TABLE public.effects ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.effects_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.outbox_events (
    seq bigint NOT NULL,
    event_id uuid NOT NULL,
    aggregate_type text NOT NULL,
    aggregate_id text NOT NULL,
    aggregate_version bigint,
    event_type text NOT NULL,
    schema_version integer DEFAULT 1 NOT NULL,
    payload jsonb NOT NULL,
    occurred_at timestamp with time zone NOT NULL,
    created_at timestamp with time zone DEFAULT now() NOT NULL,
    tenant_id text,
    traceparent text,
    tracestate text,
    headers jsonb,
    CONSTRAINT outbox_events_aggregate_id_check CHECK (((octet_length(aggregate_id) >= 1) AND (octet_length(aggregate_id) <= 1024))),
    CONSTRAINT outbox_events_aggregate_type_check CHECK (((length(aggregate_type) <= 200) AND (aggregate_type ~ '^[A-Za-z0-9._-]+$'::text))),
    CONSTRAINT outbox_events_aggregate_version_check CHECK (((aggregate_version >= 1) AND (aggregate_version <= '9223372036854775806'::bigint))),
    CONSTRAINT outbox_events_check CHECK (((length(tenant_id) <= 255) AND (length(traceparent) <= 512) AND (length(tracestate) <= 512))),
    CONSTRAINT outbox_events_check1 CHECK (((occurred_at >= '1970-01-01 00:00:00+00'::timestamp with time zone) AND (occurred_at <= (created_at + '1 day'::interval)))),
    CONSTRAINT outbox_events_created_at_check CHECK (isfinite(created_at)),
    CONSTRAINT outbox_events_event_type_check CHECK (((length(event_type) >= 1) AND (length(event_type) <= 255))),
    CONSTRAINT outbox_events_headers_check CHECK (((headers = 'null'::jsonb) OR (headers = '[]'::jsonb) OR ((jsonb_typeof(headers) = 'object'::text) AND (NOT jsonb_path_exists(headers, '$.**?(@ >= 10000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000 || @ <= -10000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000).double()'::jsonpath)) AND (pg_column_size((headers || '{}'::jsonb)) <= 65536) AND (octet_length((headers)::text) <= 1000000) AND ((headers - '{id,aggregate_type,event_type,schema_version,aggregate_version,occurred_at,traceparent,tracestate,tenant_id,tenantId,tenant,aggregateVersion,aggregateversion}'::text[]) = headers) AND (NOT jsonb_path_exists(headers, '$.keyvalue()."key"?(@ starts with "walpost-" || @ starts with "ce_")'::jsonpath))))),
    CONSTRAINT outbox_events_payload_check CHECK (((NOT jsonb_path_exists(payload, '$.**?(@ >= 10000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000 || @ <= -10000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000).double()'::jsonpath)) AND (octet_length((payload)::text) <= 12582912))),
    CONSTRAINT walpost_utf8 CHECK (((getdatabaseencoding() = ANY (ARRAY['UTF8'::name, 'SQL_ASCII'::name])) OR (convert_to(concat(aggregate_id, event_type, payload, tenant_id, traceparent, tracestate, headers), 'UTF8'::name) IS NOT NULL)))
);
ALTER TABLE public.outbox_events OWNER TO {name}_owner;
ALTER TABLE public.outbox_events ALTER COLUMN seq ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.outbox_events_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
ALTER TABLE public.parked_events ALTER COLUMN seq ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.parked_events_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE walpost.aggregate_versions (
    aggregate_type text NOT NULL,
    aggregate_id text NOT NULL,
    version bigint NOT NULL
)
WITH (fillfactor='70');
ALTER TABLE walpost.aggregate_versions OWNER TO {name}_owner;
CREATE TABLE walpost.checkpoint (
    slot text NOT NULL,
    system_identifier text NOT NULL,
    timeline integer NOT NULL,
    lsn pg_lsn NOT NULL,
    kafka_cluster text NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    owner text DEFAULT ''::text NOT NULL,
    epoch bigint DEFAULT 0 NOT NULL,
    producers text[] DEFAULT '{}'::text[] NOT NULL,
    saved_at timestamp with time zone,
    publication text DEFAULT ''::text NOT NULL,
    tables text[] DEFAULT '{}'::text[] NOT NULL,
    published_before xid8,
    next_before xid8,
    next_lsn pg_lsn,
    newer_before xid8,
    shifted_at timestamp with time zone,
    snapshot text DEFAULT 'none'::text NOT NULL,
    ahead bigint,
    ahead_epoch bigint,
    database_id text DEFAULT ''::text NOT NULL,
    installation text DEFAULT ''::text NOT NULL,
    in_doubt text DEFAULT ''::text NOT NULL,
    compare_to pg_lsn,
    advanced jsonb,
    written_by xid8,
    role text DEFAULT ''::text NOT NULL,
    in_vain text[] DEFAULT '{}'::text[] NOT NULL,
    deleted bigint,
    counted_in text DEFAULT ''::text NOT NULL,
    deletes boolean DEFAULT false NOT NULL,
    parts jsonb,
    dropped boolean DEFAULT false NOT NULL,
    releasing bigint[] DEFAULT '{}'::bigint[] NOT NULL,
    topic text[] DEFAULT '{}'::text[] NOT NULL,
    snapshot_progress jsonb,
    exact_lsn pg_lsn,
    exact_epoch bigint,
    last_transactions jsonb DEFAULT '{}'::jsonb NOT NULL,
    last_rows jsonb DEFAULT '{}'::jsonb NOT NULL,
    counted_tables bigint[],
    deletion_counted boolean DEFAULT false NOT NULL
)
WITH (fillfactor='50');
ALTER TABLE walpost.checkpoint OWNER TO {name}_owner;
COMMENT ON TABLE walpost.checkpoint IS 'walpost schema version 5';
CREATE TABLE walpost.checkpoint_offset (
    slot text NOT NULL,
    topic text NOT NULL,
    partition integer NOT NULL,
    log_offset bigint NOT NULL,
    older_offset bigint,
    newer_offset bigint,
    first_offset bigint,
    topic_id text,
    last_write bigint[]
)
WITH (fillfactor='50');
ALTER TABLE walpost.checkpoint_offset OWNER TO {name}_owner;
CREATE TABLE walpost.cleaned (
    source_table text NOT NULL,
    slice timestamp with time zone NOT NULL,
    events bigint NOT NULL,
    id_sum bigint NOT NULL,
    id_xor bigint NOT NULL,
    counted bigint NOT NULL,
    oldest timestamp with time zone NOT NULL,
    newest timestamp with time zone NOT NULL,
    last_at timestamp with time zone DEFAULT now() NOT NULL,
    dropped bigint[] DEFAULT '{}'::bigint[] NOT NULL
);
ALTER TABLE walpost.cleaned OWNER TO {name}_owner;
CREATE TABLE walpost.gap (
    id bigint NOT NULL,
    slot text NOT NULL,
    from_lsn pg_lsn NOT NULL,
    to_lsn pg_lsn,
    reason text NOT NULL,
    tables text[] DEFAULT '{}'::text[] NOT NULL,
    published_before xid8,
    offsets jsonb,
    requested_at timestamp with time zone,
    rows_read bigint DEFAULT 0 NOT NULL,
    deleted bigint,
    counted_in text DEFAULT ''::text NOT NULL,
    deletes boolean DEFAULT false NOT NULL,
    parts jsonb,
    dropped boolean DEFAULT false NOT NULL,
    noted_at timestamp with time zone DEFAULT now() NOT NULL,
    closed_at timestamp with time zone,
    closed_by text,
    description text DEFAULT ''::text NOT NULL,
    kafka_before text,
    kafka_after text,
    only_tables boolean DEFAULT false NOT NULL,
    only_partition boolean DEFAULT false NOT NULL,
    new_tables boolean DEFAULT false NOT NULL,
    manual boolean DEFAULT false NOT NULL,
    asked boolean DEFAULT false NOT NULL,
    wanted_all boolean DEFAULT false NOT NULL,
    wanted_from timestamp with time zone,
    backfill_at timestamp with time zone,
    backfill_outcome text,
    backfill_events bigint,
    backfill_rows bigint,
    backfill_from timestamp with time zone,
    backfill_error jsonb,
    unproven_to pg_lsn,
    last_transactions jsonb DEFAULT '{}'::jsonb NOT NULL,
    last_rows jsonb DEFAULT '{}'::jsonb NOT NULL,
    counted_tables bigint[],
    closed_as text,
    closed_note text
);
ALTER TABLE walpost.gap OWNER TO {name}_owner;
ALTER TABLE walpost.gap ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME walpost.gap_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE walpost.hold (
    id bigint NOT NULL,
    tenant_id text,
    aggregate_type text,
    aggregate_id text,
    until timestamp with time zone,
    reason text NOT NULL,
    held_by text NOT NULL,
    held_at timestamp with time zone DEFAULT now() NOT NULL,
    CONSTRAINT hold_check CHECK (((tenant_id IS NOT NULL) OR (aggregate_type IS NOT NULL)))
);
ALTER TABLE walpost.hold OWNER TO {name}_owner;
CREATE TABLE walpost.kafka_only (
    slot text NOT NULL,
    topic text NOT NULL,
    partition integer NOT NULL,
    log_offset bigint NOT NULL,
    events bigint NOT NULL,
    event_id text NOT NULL,
    key text NOT NULL,
    record_time timestamp with time zone NOT NULL,
    uncertain boolean NOT NULL,
    noted_at timestamp with time zone DEFAULT now() NOT NULL,
    closed_at timestamp with time zone,
    closed_by text,
    closed_because text,
    version bigint
);
ALTER TABLE walpost.kafka_only OWNER TO {name}_owner;
CREATE TABLE walpost.maintenance (
    slot text NOT NULL,
    started_at timestamp with time zone DEFAULT now() NOT NULL,
    until timestamp with time zone NOT NULL,
    reason text NOT NULL,
    started_by text NOT NULL
);
ALTER TABLE walpost.maintenance OWNER TO {name}_owner;
CREATE TABLE walpost.operator_log (
    id bigint NOT NULL,
    run text NOT NULL,
    at timestamp with time zone DEFAULT now() NOT NULL,
    slot text NOT NULL,
    role text DEFAULT SESSION_USER NOT NULL,
    operator text NOT NULL,
    command text NOT NULL,
    arguments text[] NOT NULL,
    reason text NOT NULL,
    plan text[] NOT NULL,
    outcome text
);
ALTER TABLE walpost.operator_log OWNER TO {name}_owner;
ALTER TABLE walpost.operator_log ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME walpost.operator_log_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE walpost.outbox_schema (
    object text NOT NULL,
    version integer NOT NULL,
    applied_at timestamp with time zone DEFAULT now() NOT NULL,
    applied_by text DEFAULT SESSION_USER NOT NULL
);
ALTER TABLE walpost.outbox_schema OWNER TO {name}_owner;
CREATE TABLE walpost.quarantine (
    id bigint NOT NULL,
    number bigint,
    slot text NOT NULL,
    state text NOT NULL,
    commit_lsn pg_lsn NOT NULL,
    ordinal bigint NOT NULL,
    digest uuid NOT NULL,
    reason text NOT NULL,
    event_id text NOT NULL,
    source_table text NOT NULL,
    topic text NOT NULL,
    partition integer NOT NULL,
    key bytea,
    value bytea,
    is_row boolean NOT NULL,
    headers jsonb NOT NULL,
    record_time timestamp with time zone NOT NULL,
    committed_at timestamp with time zone,
    noted_at timestamp with time zone DEFAULT now() NOT NULL,
    attempts integer DEFAULT 1 NOT NULL,
    retry_at timestamp with time zone,
    resolved_at timestamp with time zone,
    resolved_by text,
    resolved_because text,
    value_bytes integer,
    value_sha256 bytea,
    refusal jsonb,
    obstacle jsonb
);
ALTER TABLE walpost.quarantine OWNER TO {name}_owner;
ALTER TABLE walpost.quarantine ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME walpost.quarantine_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE walpost.quarantine_part (
    slot text NOT NULL,
    commit_lsn pg_lsn NOT NULL,
    ordinal bigint NOT NULL,
    number integer NOT NULL,
    data bytea NOT NULL
);
ALTER TABLE walpost.quarantine_part OWNER TO {name}_owner;
CREATE TABLE walpost.readers (
    slot text NOT NULL,
    confirmed_before xid8,
    next_before xid8 NOT NULL,
    next_lsn pg_lsn NOT NULL
);
ALTER TABLE walpost.readers OWNER TO {name}_owner;
CREATE TABLE walpost.replay (
    run text NOT NULL,
    slot text NOT NULL,
    selection jsonb NOT NULL,
    events bigint NOT NULL,
    at_table text NOT NULL,
    at_place text NOT NULL,
    started_at timestamp with time zone DEFAULT now() NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    finished_at timestamp with time zone
);
ALTER TABLE walpost.replay OWNER TO {name}_owner;
INSERT INTO public.consumer_positions VALUES ('billing', 'order', 'order-1', 5, '2027-01-10 06:06:04.879883+00');
INSERT INTO public.consumer_positions VALUES ('billing', 'order', 'order-2', 5, '2027-01-10 06:06:04.882474+00');
INSERT INTO public.consumer_positions VALUES ('billing', 'order', 'order-0', 5, '2027-01-10 06:06:04.883181+00');
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (1, 1);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (2, 2);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (3, 3);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (4, 4);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (5, 5);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (6, 6);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (7, 7);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (8, 8);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (9, 9);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (10, 10);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (11, 11);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (12, 12);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (13, 13);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (14, 14);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (15, 15);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (1, '00000000-0000-4000-8000-000000000001', 'order', 'order-1', 1, 'Changed', 1, '1', '2027-01-10 06:06:03.391123+00', '2027-01-10 06:06:03.390867+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (2, '00000000-0000-4000-8000-000000000002', 'order', 'order-2', 1, 'Changed', 1, '2', '2027-01-10 06:06:03.401361+00', '2027-01-10 06:06:03.401284+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (3, '00000000-0000-4000-8000-000000000003', 'order', 'order-0', 1, 'Changed', 1, '3', '2027-01-10 06:06:03.404283+00', '2027-01-10 06:06:03.404213+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (4, '00000000-0000-4000-8000-000000000004', 'order', 'order-1', 2, 'Changed', 1, '4', '2027-01-10 06:06:03.404987+00', '2027-01-10 06:06:03.404931+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (5, '00000000-0000-4000-8000-000000000005', 'order', 'order-2', 2, 'Changed', 1, '5', '2027-01-10 06:06:03.406942+00', '2027-01-10 06:06:03.406852+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (6, '00000000-0000-4000-8000-000000000006', 'order', 'order-0', 2, 'Changed', 1, '6', '2027-01-10 06:06:03.408825+00', '2027-01-10 06:06:03.408778+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (7, '00000000-0000-4000-8000-000000000007', 'order', 'order-1', 3, 'Changed', 1, '7', '2027-01-10 06:06:03.414701+00', '2027-01-10 06:06:03.414608+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (8, '00000000-0000-4000-8000-000000000008', 'order', 'order-2', 3, 'Changed', 1, '8', '2027-01-10 06:06:03.415453+00', '2027-01-10 06:06:03.415404+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (9, '00000000-0000-4000-8000-000000000009', 'order', 'order-0', 3, 'Changed', 1, '9', '2027-01-10 06:06:03.416069+00', '2027-01-10 06:06:03.416021+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (10, '00000000-0000-4000-8000-00000000000a', 'order', 'order-1', 4, 'Changed', 1, '10', '2027-01-10 06:06:03.416693+00', '2027-01-10 06:06:03.41666+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (11, '00000000-0000-4000-8000-00000000000b', 'order', 'order-2', 4, 'Changed', 1, '11', '2027-01-10 06:06:04.624169+00', '2027-01-10 06:06:04.623983+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (12, '00000000-0000-4000-8000-00000000000c', 'order', 'order-0', 4, 'Changed', 1, '12', '2027-01-10 06:06:04.634141+00', '2027-01-10 06:06:04.634036+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (13, '00000000-0000-4000-8000-00000000000d', 'order', 'order-1', 5, 'Changed', 1, '13', '2027-01-10 06:06:04.635545+00', '2027-01-10 06:06:04.635473+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (14, '00000000-0000-4000-8000-00000000000e', 'order', 'order-2', 5, 'Changed', 1, '14', '2027-01-10 06:06:04.636399+00', '2027-01-10 06:06:04.636335+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (15, '00000000-0000-4000-8000-00000000000f', 'order', 'order-0', 5, 'Changed', 1, '15', '2027-01-10 06:06:04.63735+00', '2027-01-10 06:06:04.637284+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (16, '00000000-0000-4000-8000-000000000010', 'order', 'order-1', 6, 'Changed', 1, '16', '2027-01-10 06:06:04.640349+00', '2027-01-10 06:06:04.640286+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (17, '00000000-0000-4000-8000-000000000011', 'order', 'order-2', 6, 'Changed', 1, '17', '2027-01-10 06:06:04.642264+00', '2027-01-10 06:06:04.642233+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (18, '00000000-0000-4000-8000-000000000012', 'order', 'order-0', 6, 'Changed', 1, '18', '2027-01-10 06:06:04.645138+00', '2027-01-10 06:06:04.645104+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (19, '00000000-0000-4000-8000-000000000013', 'order', 'order-1', 7, 'Changed', 1, '19', '2027-01-10 06:06:04.648307+00', '2027-01-10 06:06:04.64822+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (20, '00000000-0000-4000-8000-000000000014', 'order', 'order-2', 7, 'Changed', 1, '20', '2027-01-10 06:06:04.649203+00', '2027-01-10 06:06:04.649156+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (21, '00000000-0000-4000-8000-000000000015', 'order', 'order-0', 7, 'Changed', 1, '21', '2027-01-10 06:06:04.79963+00', '2027-01-10 06:06:04.799393+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (22, '00000000-0000-4000-8000-000000000016', 'order', 'order-1', 8, 'Changed', 1, '22', '2027-01-10 06:06:04.804744+00', '2027-01-10 06:06:04.804698+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (23, '00000000-0000-4000-8000-000000000017', 'order', 'order-2', 8, 'Changed', 1, '23', '2027-01-10 06:06:04.80571+00', '2027-01-10 06:06:04.805643+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (24, '00000000-0000-4000-8000-000000000018', 'order', 'order-0', 8, 'Changed', 1, '24', '2027-01-10 06:06:04.806567+00', '2027-01-10 06:06:04.806512+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (25, '00000000-0000-4000-8000-000000000019', 'order', 'order-1', 9, 'Changed', 1, '25', '2027-01-10 06:06:04.807479+00', '2027-01-10 06:06:04.807407+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (26, '00000000-0000-4000-8000-00000000001a', 'order', 'order-2', 9, 'Changed', 1, '26', '2027-01-10 06:06:04.808302+00', '2027-01-10 06:06:04.808264+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (27, '00000000-0000-4000-8000-00000000001b', 'order', 'order-0', 9, 'Changed', 1, '27', '2027-01-10 06:06:04.811658+00', '2027-01-10 06:06:04.811572+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (28, '00000000-0000-4000-8000-00000000001c', 'order', 'order-1', 10, 'Changed', 1, '28', '2027-01-10 06:06:04.812475+00', '2027-01-10 06:06:04.812418+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (29, '00000000-0000-4000-8000-00000000001d', 'order', 'order-2', 10, 'Changed', 1, '29', '2027-01-10 06:06:04.813283+00', '2027-01-10 06:06:04.8132+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (30, '00000000-0000-4000-8000-00000000001e', 'order', 'order-0', 10, 'Changed', 1, '30', '2027-01-10 06:06:04.813995+00', '2027-01-10 06:06:04.813938+00', NULL, NULL, NULL, NULL);
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000001', '2027-01-10 06:06:04.847333+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000002', '2027-01-10 06:06:04.857553+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000003', '2027-01-10 06:06:04.859137+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000004', '2027-01-10 06:06:04.86082+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000005', '2027-01-10 06:06:04.86239+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000006', '2027-01-10 06:06:04.864959+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000007', '2027-01-10 06:06:04.867945+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000008', '2027-01-10 06:06:04.868757+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000009', '2027-01-10 06:06:04.869427+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-00000000000a', '2027-01-10 06:06:04.869965+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-00000000000b', '2027-01-10 06:06:04.878657+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-00000000000c', '2027-01-10 06:06:04.879376+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-00000000000d', '2027-01-10 06:06:04.879946+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-00000000000e', '2027-01-10 06:06:04.882557+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-00000000000f', '2027-01-10 06:06:04.883248+00');
INSERT INTO walpost.checkpoint VALUES ('{name}', '7729051456665310873', 1, '0/23E36A0', 'oF09CXa_QCSvwTiL4PiUmQ', '2027-01-10 06:06:04.438212+00', '52f2c4e2521b', 1, '{6/0/8388608}', '2027-01-10 06:06:04.511995+00', '{"Name":"{name}","OID":16996,"Insert":true,"Update":false,"Delete":false,"Truncate":false,"ViaRoot":true,"AllTables":false,"Version":"888","Owner":{"Role":16957},"Tables":[{"Schema":"public","Name":"outbox_events","OID":16964,"Membership":16997,"Partitioned":false,"Version":"888","Always":true,"Unwritten":false,"Named":"888","Reowned":true,"Owner":{"Role":16957},"Schemas":{"Written":"545","Rights":-2224884906585957765,"Others":0},"Toast":16988,"Types":[20,2950,25,25,20,25,23,3802,1184,1184,25,25,25,3802],"Columns":null}],"ServerRun":"1799561059.268149 1799560025.543954","Looked":{"LSN":37625952,"OldestXID":"912","NextXID":"912"}}', '{"16964 public.outbox_events"}', '913', '916', '0/23E36A0', '914', '2027-01-10 06:06:03.933814+00', 'none', 2097152, 1, '31c1596b60c0', '', '', NULL, NULL, '916', '{name}_relay', '{}', NULL, '16960 00000001 1799560025.543954 never', false, '[]', false, '{}', '{{name}}', NULL, '0/23E36A0', 1, '{"public.outbox_events": "909"}', '{}', NULL, false);
INSERT INTO walpost.checkpoint_offset VALUES ('{name}', '{name}', 0, 7, 0, 0, 0, 'oF09CXa_QCSvwTiL4PiUmQ lcw6_aCvRSKyxhrthompQg', '{6,6,7}');
INSERT INTO walpost.checkpoint_offset VALUES ('{name}', '{name}', 1, 3, 0, 0, 0, 'oF09CXa_QCSvwTiL4PiUmQ lcw6_aCvRSKyxhrthompQg', '{2,6,3}');
INSERT INTO walpost.operator_log OVERRIDING SYSTEM VALUE VALUES (1, '52f2c4e2521b', '2027-01-10 06:06:04.576467+00', '{name}', '{name}_relay', 'instance 52f2c4e2521b from 127.0.0.1', 'walpost run', '{"partition count of {name}",2,"the topic of public.outbox_events",{name},"the key of public.outbox_events",<aggregate_id>,"the partition column of public.outbox_events",none,route.topic.regex,(?<routedByValue>.*),kafka.partitioner,murmur2,"settings of the probes",61bd5cae172c2a88,"events are kept in {name}",true,"routing transforms","",topic,{name},"columns.partition of public.outbox_events",""}', '', '{}', 'routing recorded');
INSERT INTO walpost.outbox_schema VALUES ('walpost.append_only', 1, '2027-01-10 06:06:03.214934+00', '{name}_owner');
INSERT INTO walpost.outbox_schema VALUES ('public.outbox_events', 1, '2027-01-10 06:06:03.214934+00', '{name}_owner');
INSERT INTO walpost.outbox_schema VALUES ('walpost.aggregate_versions', 1, '2027-01-10 06:06:03.214934+00', '{name}_owner');
INSERT INTO walpost.outbox_schema VALUES ('public.processed_events', 15, '2027-01-10 06:06:03.214934+00', '{name}_owner');
SELECT pg_catalog.setval('public.effects_id_seq', 15, true);
SELECT pg_catalog.setval('public.outbox_events_seq_seq', 30, true);
SELECT pg_catalog.setval('public.parked_events_seq_seq', 1, false);
SELECT pg_catalog.setval('walpost.gap_id_seq', 1, false);
SELECT pg_catalog.setval('walpost.operator_log_id_seq', 1, true);
SELECT pg_catalog.setval('walpost.quarantine_id_seq', 1, false);
ALTER TABLE ONLY public.consumer_floors
    ADD CONSTRAINT consumer_floors_pkey PRIMARY KEY (consumer);
ALTER TABLE ONLY public.consumer_groups
    ADD CONSTRAINT consumer_groups_pkey PRIMARY KEY (consumer);
ALTER TABLE ONLY public.consumer_positions
    ADD CONSTRAINT consumer_positions_pkey PRIMARY KEY (consumer, aggregate_type, aggregate_id);
ALTER TABLE ONLY public.consumer_starts
    ADD CONSTRAINT consumer_starts_pkey PRIMARY KEY (consumer, topic, partition);
ALTER TABLE ONLY public.outbox_events
    ADD CONSTRAINT outbox_events_pkey PRIMARY KEY (event_id);
ALTER TABLE ONLY public.parked_events
    ADD CONSTRAINT parked_events_pkey PRIMARY KEY (consumer, event_id);
ALTER TABLE ONLY public.processed_events
    ADD CONSTRAINT processed_events_pkey PRIMARY KEY (consumer, event_id);
ALTER TABLE ONLY walpost.aggregate_versions
    ADD CONSTRAINT aggregate_versions_pkey PRIMARY KEY (aggregate_type, aggregate_id);
ALTER TABLE ONLY walpost.checkpoint_offset
    ADD CONSTRAINT checkpoint_offset_pkey PRIMARY KEY (slot, topic, partition);
ALTER TABLE ONLY walpost.checkpoint
    ADD CONSTRAINT checkpoint_pkey PRIMARY KEY (slot);
ALTER TABLE ONLY walpost.cleaned
    ADD CONSTRAINT cleaned_pkey PRIMARY KEY (source_table, slice);
ALTER TABLE ONLY walpost.gap
    ADD CONSTRAINT gap_pkey PRIMARY KEY (id);
ALTER TABLE ONLY walpost.hold
    ADD CONSTRAINT hold_pkey PRIMARY KEY (id);
ALTER TABLE ONLY walpost.kafka_only
    ADD CONSTRAINT kafka_only_pkey PRIMARY KEY (slot, topic, partition, log_offset);
ALTER TABLE ONLY walpost.maintenance
    ADD CONSTRAINT maintenance_pkey PRIMARY KEY (slot);
ALTER TABLE ONLY walpost.operator_log
    ADD CONSTRAINT operator_log_pkey PRIMARY KEY (id);
ALTER TABLE ONLY walpost.outbox_schema
    ADD CONSTRAINT outbox_schema_pkey PRIMARY KEY (object);
ALTER TABLE ONLY walpost.quarantine_part
    ADD CONSTRAINT quarantine_part_pkey PRIMARY KEY (slot, commit_lsn, ordinal, number);
ALTER TABLE ONLY walpost.quarantine
    ADD CONSTRAINT quarantine_pkey PRIMARY KEY (id);
ALTER TABLE ONLY walpost.quarantine
    ADD CONSTRAINT quarantine_slot_commit_lsn_ordinal_digest_key UNIQUE (slot, commit_lsn, ordinal, digest);
ALTER TABLE ONLY walpost.readers
    ADD CONSTRAINT readers_pkey PRIMARY KEY (slot);
ALTER TABLE ONLY walpost.replay
    ADD CONSTRAINT replay_pkey PRIMARY KEY (run);
CREATE INDEX outbox_events_created_at_idx ON public.outbox_events USING brin (created_at);
CREATE UNIQUE INDEX outbox_events_versions ON public.outbox_events USING btree (aggregate_type, aggregate_id, aggregate_version) WHERE (aggregate_version IS NOT NULL);
CREATE INDEX parked_events_arrival_idx ON public.parked_events USING btree (consumer, aggregate_type, aggregate_id, seq) WHERE (resolved_at IS NULL);
CREATE INDEX parked_events_consumer_aggregate_type_aggregate_id_aggregat_idx ON public.parked_events USING btree (consumer, aggregate_type, aggregate_id, aggregate_version, seq) WHERE (resolved_at IS NULL);
CREATE INDEX parked_events_failed_idx ON public.parked_events USING btree (consumer, next_attempt_at) WHERE ((resolved_at IS NULL) AND (reason = 'failed'::text));
CREATE INDEX parked_events_stale_idx ON public.parked_events USING btree (consumer, resolved_at) WHERE (resolution = 'stale'::text);
CREATE INDEX parked_events_waiting_idx ON public.parked_events USING btree (consumer, next_attempt_at) WHERE ((resolved_at IS NULL) AND (reason = ANY (ARRAY['gap'::text, 'held'::text])));
CREATE INDEX processed_events_processed_at_idx ON public.processed_events USING brin (processed_at);
CREATE INDEX quarantine_due ON walpost.quarantine USING btree (slot, retry_at) WHERE (retry_at IS NOT NULL);
CREATE INDEX quarantine_keys ON walpost.quarantine USING btree (slot, topic, COALESCE(sha256(key), '\x'::bytea), id) WHERE (state = ANY (ARRAY['refused'::text, 'behind'::text]));
CREATE INDEX quarantine_topics ON walpost.quarantine USING btree (slot, topic, id) WHERE (state = 'topic'::text);
CREATE TRIGGER walpost_append_only BEFORE UPDATE ON public.outbox_events FOR EACH ROW EXECUTE FUNCTION walpost.append_only();
ALTER TABLE public.outbox_events ENABLE ALWAYS TRIGGER walpost_append_only;
CREATE TRIGGER walpost_append_only_truncate BEFORE TRUNCATE ON public.outbox_events FOR EACH STATEMENT EXECUTE FUNCTION walpost.append_only();
ALTER TABLE public.outbox_events ENABLE ALWAYS TRIGGER walpost_append_only_truncate;
CREATE TRIGGER keep_deleted BEFORE DELETE ON walpost.quarantine FOR EACH ROW WHEN (((old.state = ANY (ARRAY['refused'::text, 'behind'::text, 'topic'::text])) AND (current_setting('application_name'::text) !~~ 'walpost/%'::text))) EXECUTE FUNCTION walpost.keep_unpublished();
CREATE TRIGGER keep_truncated BEFORE TRUNCATE ON walpost.quarantine FOR EACH STATEMENT EXECUTE FUNCTION walpost.keep_unpublished();
CREATE TRIGGER sign_operation BEFORE INSERT ON walpost.operator_log FOR EACH ROW EXECUTE FUNCTION walpost.sign_operation();
CREATE PUBLICATION {name} WITH (publish = 'insert', publish_via_partition_root = true);
ALTER PUBLICATION {name} OWNER TO {name}_owner;
ALTER PUBLICATION {name} ADD TABLE ONLY public.outbox_events;
GRANT USAGE ON SCHEMA walpost TO {name}_relay;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.consumer_starts TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.parked_events TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.processed_events TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.consumer_failures TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.consumer_floors TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.consumer_groups TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.consumer_health TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.consumer_positions TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.effects TO {name}_app;
GRANT SELECT ON TABLE public.outbox_events TO {name}_relay;
GRANT INSERT ON TABLE public.outbox_events TO {name}_app;
GRANT SELECT ON SEQUENCE public.outbox_events_seq_seq TO {name}_relay;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE walpost.checkpoint TO {name}_relay;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE walpost.checkpoint_offset TO {name}_relay;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE walpost.cleaned TO {name}_relay;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE walpost.gap TO {name}_relay;
GRANT UPDATE ON SEQUENCE walpost.gap_id_seq TO {name}_relay;
GRANT SELECT ON TABLE walpost.hold TO {name}_relay;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE walpost.kafka_only TO {name}_relay;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE walpost.maintenance TO {name}_relay;
GRANT SELECT ON TABLE walpost.operator_log TO {name}_relay;
GRANT INSERT(run) ON TABLE walpost.operator_log TO {name}_relay;
GRANT INSERT(at) ON TABLE walpost.operator_log TO {name}_relay;
GRANT INSERT(slot) ON TABLE walpost.operator_log TO {name}_relay;
GRANT INSERT(role) ON TABLE walpost.operator_log TO {name}_relay;
GRANT INSERT(operator) ON TABLE walpost.operator_log TO {name}_relay;
GRANT INSERT(command) ON TABLE walpost.operator_log TO {name}_relay;
GRANT INSERT(arguments) ON TABLE walpost.operator_log TO {name}_relay;
GRANT INSERT(reason) ON TABLE walpost.operator_log TO {name}_relay;
GRANT INSERT(plan) ON TABLE walpost.operator_log TO {name}_relay;
GRANT INSERT(outcome) ON TABLE walpost.operator_log TO {name}_relay;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE walpost.quarantine TO {name}_relay;
GRANT UPDATE ON SEQUENCE walpost.quarantine_id_seq TO {name}_relay;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE walpost.quarantine_part TO {name}_relay;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE walpost.readers TO {name}_relay;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE walpost.replay TO {name}_relay;
