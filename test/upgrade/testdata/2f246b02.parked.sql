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
CREATE FUNCTION public.continue_at(for_consumer text, at_event uuid) RETURNS void
    LANGUAGE plpgsql
    AS $$
#variable_conflict use_column
declare
  e parked_events;
begin
  select * into e from parked_events where consumer = for_consumer and event_id = at_event and resolved_at is null;
  if e.aggregate_version is null then
    raise exception 'consumer % has no parked event % with a version', for_consumer, at_event using errcode = 'no_data_found',
      hint = 'See what waits: select * from parked_events where resolved_at is null';
  end if;
  insert into consumer_positions as p (consumer, aggregate_type, aggregate_id, version)
  values (for_consumer, e.aggregate_type, e.aggregate_id, e.aggregate_version - 1)
  on conflict (consumer, aggregate_type, aggregate_id) do update set version = greatest(p.version, excluded.version), updated_at = now();
  update parked_events set resolved_at = now(), resolved_by = session_user, resolution = 'discarded: the aggregate goes on at ' || at_event
   where consumer = for_consumer and aggregate_type = e.aggregate_type and aggregate_id = e.aggregate_id
     and aggregate_version < e.aggregate_version and resolved_at is null;
  update parked_events set reason = 'gap', next_attempt_at = now(), begun = 0
   where consumer = for_consumer and event_id = at_event and resolved_at is null;
end $$;
CREATE FUNCTION public.continue_at_first(for_consumer text) RETURNS bigint
    LANGUAGE sql
    AS $$
  select count(continue_at(for_consumer, e.event_id)) -- of each aggregate whose beginning is missing
    from (select distinct on (aggregate_type, aggregate_id) * from parked_events
           where consumer = for_consumer and resolved_at is null and aggregate_version is not null
           order by aggregate_type, aggregate_id, aggregate_version, seq) e
    join consumer_positions p using (consumer, aggregate_type, aggregate_id)
   where p.version = 0 and e.aggregate_version > 1 and e.reason = 'gap'
$$;
CREATE FUNCTION public.event_key(name bytea, longest integer) RETURNS text
    LANGUAGE plpgsql
    AS $$
begin
  if octet_length(name) <= longest then
    begin
      return convert_from(name, 'UTF8');
    exception when data_exception then -- it is no text
    end;
  end if;
  return 'sha256:' || encode(sha256(name), 'hex'); -- any name fits into the indexes
end $$;
CREATE FUNCTION public.park_event(for_consumer text, failed_event uuid, why text, from_topic text, from_partition integer, at_offset bigint, record_key bytea, record_value bytea, record_headers text[]) RETURNS void
    LANGUAGE plpgsql
    AS $_$
#variable_conflict use_column
declare
  e        record;
  h        jsonb := '{}';
  occurred timestamptz;
begin
  update parked_events set reason = 'failed', error = left(coalesce(why, ''), 2000), attempts = attempts + 1, begun = 0
   where consumer = for_consumer and event_id = failed_event and resolved_at is null;
  if found then -- it has waited, so it is kept already
    return;
  end if;
  begin -- receive_event reads the record, and what it has written is rolled back
    select * into e from receive_event(for_consumer, from_topic, from_partition, at_offset, record_key, record_value, record_headers);
    raise sqlstate 'WP001';
  exception when sqlstate 'WP001' then
  end;
  if e.event_id is distinct from failed_event then
    raise exception 'event % is not that of the record, and consumer % has not parked it', failed_event, for_consumer using errcode = 'no_data_found',
      hint = 'Roll back the transaction of receive_event first, and give the same record to park_event.';
  end if;
  if e.outcome <> 'apply' then -- another instance was faster
    return;
  end if;
  insert into processed_events (consumer, event_id) values (for_consumer, e.event_id) on conflict do nothing;
  if not found then -- the same, just now
    return;
  end if;
  delete from processed_events where consumer = for_consumer and event_id = e.event_id;
  if e.aggregate_version is not null then -- later versions wait, also where this is the first one seen
    insert into consumer_positions (consumer, aggregate_type, aggregate_id, version)
    values (for_consumer, e.aggregate_type, e.aggregate_id, e.aggregate_version - 1) on conflict do nothing;
  end if;
  for i in reverse cardinality(record_headers) - 1 .. 1 by 2 loop -- of several of one name the first counts
    h := h || jsonb_strip_nulls(jsonb_build_object(record_headers[i], record_headers[i + 1]));
  end loop;
  begin
    occurred := h->>'occurred_at';
  exception when data_exception then
  end;
  insert into parked_events as p (consumer, event_id, aggregate_type, aggregate_id, aggregate_version, event_type, schema_version,
    occurred_at, tenant_id, traceparent, tracestate, topic, kafka_partition, kafka_offset, key, value, headers, reason, error, attempts)
  values (for_consumer, e.event_id, e.aggregate_type, e.aggregate_id, e.aggregate_version, e.event_type, case when h->>'schema_version' ~ '^[0-9]{1,9}$' then (h->>'schema_version')::integer else 1 end,
    case when isfinite(occurred) then occurred end, h->>'tenant_id', h->>'traceparent', h->>'tracestate', from_topic, from_partition, at_offset, record_key, record_value,
    (select jsonb_agg(jsonb_build_object('k', record_headers[i], 'v',
              translate(encode(convert_to(record_headers[i + 1], 'UTF8'), 'base64'), chr(10), '')) order by i)
       from generate_series(1, cardinality(record_headers), 2) i), 'failed', left(coalesce(why, ''), 2000), 1)
  on conflict (consumer, event_id) do update set reason = excluded.reason, error = excluded.error, attempts = excluded.attempts, begun = 0,
    parked_at = now(), next_attempt_at = excluded.next_attempt_at, resolved_at = null, resolved_by = null, resolution = null;
end $_$;
CREATE FUNCTION public.receive_event(for_consumer text, from_topic text, from_partition integer, at_offset bigint, record_key bytea, record_value bytea, record_headers text[], from_beginning boolean DEFAULT false) RETURNS TABLE(outcome text, event_id uuid, event_type text, aggregate_type text, aggregate_id text, aggregate_version bigint, payload bytea)
    LANGUAGE plpgsql
    AS $_$
#variable_conflict use_column
declare
  e        parked_events;
  n        parked_events; -- the next one of those that wait
  h        jsonb := '{}';
  decision text := 'apply';
  fresh    boolean := true; -- nothing is known of the aggregate
  reached  bigint;          -- the aggregate's version
begin
  if current_setting('transaction_isolation') <> 'read committed' then
    raise exception 'receive_event does not see what others have just committed' using errcode = 'feature_not_supported', hint = 'Begin the transaction in the isolation level read committed.';
  end if;
  for i in reverse coalesce(cardinality(record_headers), 0) - 1 .. 1 by 2 loop -- of several of one name the first counts
    h := h || jsonb_strip_nulls(jsonb_build_object(record_headers[i], record_headers[i + 1]));
  end loop;
  if h->>'id' is null then
    raise exception 'the record at offset % of %/% has no header id: it is no event of walpost', at_offset, from_topic, from_partition using errcode = 'invalid_parameter_value';
  end if;
  e.event_id := h->>'id';
  e.event_type := coalesce(h->>'event_type', '');
  e.aggregate_type := event_key(convert_to(coalesce(h->>'aggregate_type', regexp_replace(from_topic, '^.*outbox\.event\.', '')), 'UTF8'), 255);
  e.aggregate_id := coalesce(event_key(record_key, 2048), '');
  begin
    e.aggregate_version := h->>'aggregate_version';
  exception when data_exception then -- no number: the event has none
  end;
  if e.aggregate_version < 1 or e.aggregate_id = '' then
    e.aggregate_version := null;
  end if;
  begin
    e.occurred_at := h->>'occurred_at';
  exception when data_exception then
  end;
  if not isfinite(e.occurred_at) then
    e.occurred_at := null;
  end if;
  -- Who releases parked events passes over this one, and does not wait for its id.
  perform from parked_events where consumer = for_consumer and event_id = e.event_id and resolved_at is null for update;
  insert into processed_events (consumer, event_id) values (for_consumer, e.event_id) on conflict do nothing;
  if not found then
    decision := 'duplicate';
    select version into reached from consumer_positions
     where consumer = for_consumer and aggregate_type = e.aggregate_type and aggregate_id = e.aggregate_id;
    if coalesce(reached, case when from_beginning then 0 end) = e.aggregate_version - 1 then
      decision := 'gap'; -- the event that was applied had another version: somebody has to decide about this one
      e.reason := 'failed';
      e.error := 'another event had this id, and was applied';
      e.next_attempt_at := 'infinity';
      delete from parked_events where consumer = for_consumer and event_id = e.event_id and resolved_at is not null;
    end if;
  else
    select reason, seq into e.reason, e.seq from parked_events where consumer = for_consumer and event_id = e.event_id and resolved_at is null;
    if e.reason not in ('gap', 'held') then
      decision := 'gap'; -- it is kept already, and somebody has to do something
    elsif e.aggregate_version is null then
      if e.aggregate_id <> '' and exists (select from parked_events where consumer = for_consumer and aggregate_type = e.aggregate_type
            and aggregate_id = e.aggregate_id and resolved_at is null and reason <> 'too_old' and (e.seq is null or seq < e.seq)) then
        decision := 'gap';
        e.reason := 'held';
      end if;
    else
      if from_beginning and e.aggregate_version > 1 then
        insert into consumer_positions (consumer, aggregate_type, aggregate_id, version)
        values (for_consumer, e.aggregate_type, e.aggregate_id, 0) on conflict do nothing;
      end if;
      loop
        insert into consumer_positions as p (consumer, aggregate_type, aggregate_id, version)
        values (for_consumer, e.aggregate_type, e.aggregate_id, e.aggregate_version)
        on conflict (consumer, aggregate_type, aggregate_id) do update set version = excluded.version, updated_at = now()
         where p.version = excluded.version - 1
        returning xmax = 0 into fresh;
        exit when found;
        select version into reached from consumer_positions
         where consumer = for_consumer and aggregate_type = e.aggregate_type and aggregate_id = e.aggregate_id for update;
        if reached >= e.aggregate_version then
          decision := 'stale';
        elsif reached < e.aggregate_version - 1 then
          decision := 'gap';
          e.reason := 'gap';
        end if;
        exit when decision <> 'apply'; -- else somebody was just there
      end loop;
    end if;
    if decision = 'apply' and fresh and (
        case when substr(e.event_id::text, 15, 1) = '7' -- a UUID that begins with the time
             then to_timestamp(('x' || translate(left(e.event_id::text, 13), '-', ''))::bit(48)::bigint / 1000.0)
             else coalesce(e.occurred_at, '-infinity') end)
        < (select case when e.aggregate_version is null then floor else positions end from consumer_floors where consumer = for_consumer) then
      delete from consumer_positions
       where consumer = for_consumer and aggregate_type = e.aggregate_type and aggregate_id = e.aggregate_id and version = e.aggregate_version;
      decision := 'gap';
      e.reason := 'too_old';
    end if;
    if decision <> 'apply' then -- only what was applied is a duplicate when it comes again
      delete from processed_events where consumer = for_consumer and event_id = e.event_id;
    end if;
    if decision <> 'gap' and e.reason is not null then
      update parked_events set resolved_at = now(), resolved_by = session_user, resolution = decision
       where consumer = for_consumer and event_id = e.event_id;
    end if;
  end if;
  if decision = 'gap' then
    insert into parked_events as p (consumer, event_id, aggregate_type, aggregate_id, aggregate_version, event_type, schema_version,
      occurred_at, tenant_id, traceparent, tracestate, topic, kafka_partition, kafka_offset, key, value, headers, reason, error, next_attempt_at)
    values (for_consumer, e.event_id, e.aggregate_type, e.aggregate_id, e.aggregate_version, e.event_type, case when h->>'schema_version' ~ '^[0-9]{1,9}$' then (h->>'schema_version')::integer else 1 end,
      e.occurred_at, h->>'tenant_id', h->>'traceparent', h->>'tracestate', from_topic, from_partition, at_offset, record_key, record_value,
      (select coalesce(jsonb_agg(jsonb_build_object('k', record_headers[i], 'v',
                translate(encode(convert_to(record_headers[i + 1], 'UTF8'), 'base64'), chr(10), '')) order by i), '[]')
         from generate_series(1, cardinality(record_headers), 2) i), e.reason, coalesce(e.error, ''), coalesce(e.next_attempt_at, now() + interval '1 minute'))
    on conflict (consumer, event_id) do update set reason = excluded.reason, parked_at = now(), next_attempt_at = excluded.next_attempt_at,
      resolved_at = null, resolved_by = null, resolution = null
     where p.resolved_at is not null and excluded.reason <> 'too_old';
  end if;
  return query select decision, e.event_id, e.event_type, e.aggregate_type, e.aggregate_id, e.aggregate_version, record_value;
  if e.aggregate_id = '' then
    return;
  end if;
  select version into reached from consumer_positions
   where consumer = for_consumer and aggregate_type = e.aggregate_type and aggregate_id = e.aggregate_id for update;
  loop -- what has waited: the next version, and events without one when all that came before them are applied
    select * into n from parked_events
     where consumer = for_consumer and aggregate_type = e.aggregate_type and aggregate_id = e.aggregate_id and aggregate_version is null
       and resolved_at is null and reason <> 'too_old' order by seq limit 1;
    if not found or n.reason <> 'held' or exists (select from parked_events
         where consumer = for_consumer and aggregate_type = e.aggregate_type and aggregate_id = e.aggregate_id
           and resolved_at is null and reason <> 'too_old' and seq < n.seq) then
      select * into n from parked_events
       where consumer = for_consumer and aggregate_type = e.aggregate_type and aggregate_id = e.aggregate_id
         and aggregate_version = case when reached < 9223372036854775807 then reached + 1 end and resolved_at is null and reason in ('gap', 'held') order by seq limit 1;
      exit when not found;
    end if;
    perform from parked_events where consumer = for_consumer and event_id = n.event_id and resolved_at is null for update skip locked;
    exit when not found; -- somebody has it in hand
    insert into processed_events (consumer, event_id) values (for_consumer, n.event_id) on conflict do nothing;
    if n.aggregate_version is not null then
      reached := n.aggregate_version;
      update consumer_positions set version = reached, updated_at = now()
       where consumer = for_consumer and aggregate_type = e.aggregate_type and aggregate_id = e.aggregate_id;
    end if;
    update parked_events set resolved_at = now(), resolved_by = session_user, resolution = 'applied'
     where consumer = for_consumer and event_id = n.event_id;
    return query select 'apply', n.event_id, n.event_type, n.aggregate_type, n.aggregate_id, n.aggregate_version, n.value;
  end loop;
end $_$;
CREATE FUNCTION walpost.append_only() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$
begin
  raise exception '%.% is append-only: % is refused', tg_table_schema, tg_table_name, lower(tg_op)
    using errcode = 'restrict_violation', hint = 'An event is a fact: write another one.';
end $$;
SET default_tablespace = '';
SET default_table_access_method = heap;
CREATE TABLE public.consumer_floors (
    consumer text NOT NULL,
    floor timestamp with time zone NOT NULL,
    positions timestamp with time zone
);
CREATE TABLE public.consumer_groups (
    consumer text NOT NULL,
    kafka_group text NOT NULL,
    since timestamp with time zone DEFAULT now() NOT NULL
);
CREATE TABLE public.consumer_positions (
    consumer text NOT NULL,
    aggregate_type text NOT NULL,
    aggregate_id text NOT NULL,
    version bigint NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL
)
WITH (fillfactor='70');
CREATE TABLE public.consumer_starts (
    consumer text NOT NULL,
    topic text NOT NULL,
    partition integer NOT NULL,
    start_offset bigint NOT NULL,
    log_offset bigint NOT NULL,
    tries integer NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL,
    failing_since timestamp with time zone,
    failing uuid
)
WITH (fillfactor='50');
CREATE TABLE public.effects (
    id bigint NOT NULL,
    consumer text NOT NULL,
    n integer NOT NULL
);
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
    CONSTRAINT outbox_events_headers_check CHECK (((jsonb_typeof(headers) = 'object'::text) AND (NOT jsonb_path_exists(headers, '$.**?(@ >= 10000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000 || @ <= -10000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000).double()'::jsonpath)) AND (pg_column_size((headers || '{}'::jsonb)) <= 65536) AND (octet_length((headers)::text) <= 1000000) AND ((headers - '{id,aggregate_type,event_type,schema_version,aggregate_version,occurred_at,traceparent,tracestate,tenant_id,tenantId,tenant,aggregateVersion,aggregateversion}'::text[]) = headers) AND (NOT jsonb_path_exists(headers, '$.keyvalue()."key"?(@ starts with "walpost-" || @ starts with "ce_")'::jsonpath)))),
    CONSTRAINT outbox_events_payload_check CHECK (((NOT jsonb_path_exists(payload, '$.**?(@ >= 10000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000 || @ <= -10000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000).double()'::jsonpath)) AND (octet_length((payload)::text) <= 12582912))),
    CONSTRAINT walpost_utf8 CHECK (((getdatabaseencoding() = ANY (ARRAY['UTF8'::name, 'SQL_ASCII'::name])) OR (convert_to(concat(aggregate_id, event_type, payload, tenant_id, traceparent, tracestate, headers), 'UTF8'::name) IS NOT NULL)))
);
ALTER TABLE public.outbox_events ALTER COLUMN seq ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.outbox_events_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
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
ALTER TABLE public.parked_events ALTER COLUMN seq ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME public.parked_events_seq_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);
CREATE TABLE public.processed_events (
    consumer text NOT NULL,
    event_id uuid NOT NULL,
    processed_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL
);
CREATE TABLE walpost.aggregate_versions (
    aggregate_type text NOT NULL,
    aggregate_id text NOT NULL,
    version bigint NOT NULL
)
WITH (fillfactor='70');
CREATE TABLE walpost.outbox_schema (
    object text NOT NULL,
    version integer NOT NULL,
    applied_at timestamp with time zone DEFAULT now() NOT NULL,
    applied_by text DEFAULT SESSION_USER NOT NULL
);
INSERT INTO public.consumer_positions VALUES ('go', 'order', 'order-1', 1, '2027-01-01 18:30:24.545239+00');
INSERT INTO public.consumer_positions VALUES ('sql', 'order', 'order-1', 1, '2027-01-01 18:30:24.578694+00');
INSERT INTO public.consumer_positions VALUES ('go', 'order', 'order-2', 1, '2027-01-01 18:30:24.638294+00');
INSERT INTO public.consumer_positions VALUES ('sql', 'order', 'order-2', 1, '2027-01-01 18:30:24.672974+00');
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (1, 'go', 1);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (2, 'sql', 1);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (3, 'go', 2);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (4, 'sql', 2);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (5, 'go', 3);
INSERT INTO public.effects OVERRIDING SYSTEM VALUE VALUES (6, 'sql', 3);
INSERT INTO public.parked_events OVERRIDING SYSTEM VALUE VALUES (1, 'go', '00000000-0000-4000-8000-000000000005', 'order', 'order-2', 2, 'Changed', 2, NULL, 'acme', NULL, NULL, 'orders', 0, 5, NULL, '\x6f726465722d32', '\x00ff05', '[{"k": "id", "v": "MDAwMDAwMDAtMDAwMC00MDAwLTgwMDAtMDAwMDAwMDAwMDA1"}, {"k": "aggregate_type", "v": "b3JkZXI="}, {"k": "event_type", "v": "Q2hhbmdlZA=="}, {"k": "schema_version", "v": "Mg=="}, {"k": "tenant_id", "v": "YWNtZQ=="}, {"k": "aggregate_version", "v": "Mg=="}]', 'failed', 'unknown currency', 1, '2027-01-01 18:30:24.970457+00', NULL, NULL, NULL, '2027-01-01 18:31:24.970457+00', 0);
INSERT INTO public.parked_events OVERRIDING SYSTEM VALUE VALUES (2, 'sql', '00000000-0000-4000-8000-000000000005', 'order', 'order-2', 2, 'Changed', 2, NULL, 'acme', NULL, NULL, 'orders', 0, 5, NULL, '\x6f726465722d32', '\x00ff05', '[{"k": "id", "v": "MDAwMDAwMDAtMDAwMC00MDAwLTgwMDAtMDAwMDAwMDAwMDA1"}, {"k": "aggregate_type", "v": "b3JkZXI="}, {"k": "event_type", "v": "Q2hhbmdlZA=="}, {"k": "schema_version", "v": "Mg=="}, {"k": "tenant_id", "v": "YWNtZQ=="}, {"k": "aggregate_version", "v": "Mg=="}]', 'failed', 'unknown currency', 1, '2027-01-01 18:30:25.085333+00', NULL, NULL, NULL, '2027-01-01 18:31:25.085333+00', 0);
INSERT INTO public.parked_events OVERRIDING SYSTEM VALUE VALUES (3, 'go', '00000000-0000-4000-8000-000000000006', 'order', 'order-0', NULL, 'Changed', 2, NULL, 'acme', NULL, NULL, 'orders', 0, 6, NULL, '\x6f726465722d30', '\x00ff06', '[{"k": "id", "v": "MDAwMDAwMDAtMDAwMC00MDAwLTgwMDAtMDAwMDAwMDAwMDA2"}, {"k": "aggregate_type", "v": "b3JkZXI="}, {"k": "event_type", "v": "Q2hhbmdlZA=="}, {"k": "schema_version", "v": "Mg=="}, {"k": "tenant_id", "v": "YWNtZQ=="}]', 'failed', 'unknown currency', 1, '2027-01-01 18:30:25.145439+00', NULL, NULL, NULL, '2027-01-01 18:31:25.145439+00', 0);
INSERT INTO public.parked_events OVERRIDING SYSTEM VALUE VALUES (4, 'sql', '00000000-0000-4000-8000-000000000006', 'order', 'order-0', NULL, 'Changed', 2, NULL, 'acme', NULL, NULL, 'orders', 0, 6, NULL, '\x6f726465722d30', '\x00ff06', '[{"k": "id", "v": "MDAwMDAwMDAtMDAwMC00MDAwLTgwMDAtMDAwMDAwMDAwMDA2"}, {"k": "aggregate_type", "v": "b3JkZXI="}, {"k": "event_type", "v": "Q2hhbmdlZA=="}, {"k": "schema_version", "v": "Mg=="}, {"k": "tenant_id", "v": "YWNtZQ=="}]', 'failed', 'unknown currency', 1, '2027-01-01 18:30:25.151156+00', NULL, NULL, NULL, '2027-01-01 18:31:25.151156+00', 0);
INSERT INTO public.parked_events OVERRIDING SYSTEM VALUE VALUES (5, 'go', '00000000-0000-4000-8000-000000000007', 'order', 'order-1', 3, 'Changed', 2, NULL, 'acme', NULL, NULL, 'orders', 0, 7, NULL, '\x6f726465722d31', '\x00ff07', '[{"k": "id", "v": "MDAwMDAwMDAtMDAwMC00MDAwLTgwMDAtMDAwMDAwMDAwMDA3"}, {"k": "aggregate_type", "v": "b3JkZXI="}, {"k": "event_type", "v": "Q2hhbmdlZA=="}, {"k": "schema_version", "v": "Mg=="}, {"k": "tenant_id", "v": "YWNtZQ=="}, {"k": "aggregate_version", "v": "Mw=="}]', 'gap', '', 0, '2027-01-01 18:30:25.187017+00', NULL, NULL, NULL, '2027-01-01 18:31:25.187017+00', 0);
INSERT INTO public.parked_events OVERRIDING SYSTEM VALUE VALUES (6, 'sql', '00000000-0000-4000-8000-000000000007', 'order', 'order-1', 3, 'Changed', 2, NULL, 'acme', NULL, NULL, 'orders', 0, 7, NULL, '\x6f726465722d31', '\x00ff07', '[{"k": "id", "v": "MDAwMDAwMDAtMDAwMC00MDAwLTgwMDAtMDAwMDAwMDAwMDA3"}, {"k": "aggregate_type", "v": "b3JkZXI="}, {"k": "event_type", "v": "Q2hhbmdlZA=="}, {"k": "schema_version", "v": "Mg=="}, {"k": "tenant_id", "v": "YWNtZQ=="}, {"k": "aggregate_version", "v": "Mw=="}]', 'gap', '', 0, '2027-01-01 18:30:25.229618+00', NULL, NULL, NULL, '2027-01-01 18:31:25.229618+00', 0);
INSERT INTO public.parked_events OVERRIDING SYSTEM VALUE VALUES (7, 'go', '00000000-0000-4000-8000-000000000008', 'order', 'order-2', 3, 'Changed', 2, NULL, 'acme', NULL, NULL, 'orders', 0, 8, NULL, '\x6f726465722d32', '\x00ff08', '[{"k": "id", "v": "MDAwMDAwMDAtMDAwMC00MDAwLTgwMDAtMDAwMDAwMDAwMDA4"}, {"k": "aggregate_type", "v": "b3JkZXI="}, {"k": "event_type", "v": "Q2hhbmdlZA=="}, {"k": "schema_version", "v": "Mg=="}, {"k": "tenant_id", "v": "YWNtZQ=="}, {"k": "aggregate_version", "v": "Mw=="}]', 'gap', '', 0, '2027-01-01 18:30:25.274797+00', NULL, NULL, NULL, '2027-01-01 18:31:25.274797+00', 0);
INSERT INTO public.parked_events OVERRIDING SYSTEM VALUE VALUES (8, 'sql', '00000000-0000-4000-8000-000000000008', 'order', 'order-2', 3, 'Changed', 2, NULL, 'acme', NULL, NULL, 'orders', 0, 8, NULL, '\x6f726465722d32', '\x00ff08', '[{"k": "id", "v": "MDAwMDAwMDAtMDAwMC00MDAwLTgwMDAtMDAwMDAwMDAwMDA4"}, {"k": "aggregate_type", "v": "b3JkZXI="}, {"k": "event_type", "v": "Q2hhbmdlZA=="}, {"k": "schema_version", "v": "Mg=="}, {"k": "tenant_id", "v": "YWNtZQ=="}, {"k": "aggregate_version", "v": "Mw=="}]', 'gap', '', 0, '2027-01-01 18:30:25.308488+00', NULL, NULL, NULL, '2027-01-01 18:31:25.308488+00', 0);
INSERT INTO public.parked_events OVERRIDING SYSTEM VALUE VALUES (9, 'go', '00000000-0000-4000-8000-000000000009', 'order', 'order-0', NULL, 'Changed', 2, NULL, 'acme', NULL, NULL, 'orders', 0, 9, NULL, '\x6f726465722d30', '\x00ff09', '[{"k": "id", "v": "MDAwMDAwMDAtMDAwMC00MDAwLTgwMDAtMDAwMDAwMDAwMDA5"}, {"k": "aggregate_type", "v": "b3JkZXI="}, {"k": "event_type", "v": "Q2hhbmdlZA=="}, {"k": "schema_version", "v": "Mg=="}, {"k": "tenant_id", "v": "YWNtZQ=="}]', 'held', '', 0, '2027-01-01 18:30:25.339946+00', NULL, NULL, NULL, '2027-01-01 18:31:25.339946+00', 0);
INSERT INTO public.parked_events OVERRIDING SYSTEM VALUE VALUES (10, 'sql', '00000000-0000-4000-8000-000000000009', 'order', 'order-0', NULL, 'Changed', 2, NULL, 'acme', NULL, NULL, 'orders', 0, 9, NULL, '\x6f726465722d30', '\x00ff09', '[{"k": "id", "v": "MDAwMDAwMDAtMDAwMC00MDAwLTgwMDAtMDAwMDAwMDAwMDA5"}, {"k": "aggregate_type", "v": "b3JkZXI="}, {"k": "event_type", "v": "Q2hhbmdlZA=="}, {"k": "schema_version", "v": "Mg=="}, {"k": "tenant_id", "v": "YWNtZQ=="}]', 'held', '', 0, '2027-01-01 18:30:25.379452+00', NULL, NULL, NULL, '2027-01-01 18:31:25.379452+00', 0);
INSERT INTO public.processed_events VALUES ('go', '00000000-0000-4000-8000-000000000001', '2027-01-01 18:30:24.545948+00');
INSERT INTO public.processed_events VALUES ('sql', '00000000-0000-4000-8000-000000000001', '2027-01-01 18:30:24.595765+00');
INSERT INTO public.processed_events VALUES ('go', '00000000-0000-4000-8000-000000000002', '2027-01-01 18:30:24.638769+00');
INSERT INTO public.processed_events VALUES ('sql', '00000000-0000-4000-8000-000000000002', '2027-01-01 18:30:24.673726+00');
INSERT INTO public.processed_events VALUES ('go', '00000000-0000-4000-8000-000000000003', '2027-01-01 18:30:24.760638+00');
INSERT INTO public.processed_events VALUES ('sql', '00000000-0000-4000-8000-000000000003', '2027-01-01 18:30:24.805913+00');
INSERT INTO walpost.outbox_schema VALUES ('walpost.append_only', 1, '2027-01-01 18:30:23.265187+00', 'postgres');
INSERT INTO walpost.outbox_schema VALUES ('public.outbox_events', 1, '2027-01-01 18:30:23.265187+00', 'postgres');
INSERT INTO walpost.outbox_schema VALUES ('walpost.aggregate_versions', 1, '2027-01-01 18:30:23.265187+00', 'postgres');
INSERT INTO walpost.outbox_schema VALUES ('public.processed_events', 8, '2027-01-01 18:30:23.265187+00', 'postgres');
SELECT pg_catalog.setval('public.effects_id_seq', 6, true);
SELECT pg_catalog.setval('public.outbox_events_seq_seq', 1, false);
SELECT pg_catalog.setval('public.parked_events_seq_seq', 10, true);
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
ALTER TABLE ONLY walpost.outbox_schema
    ADD CONSTRAINT outbox_schema_pkey PRIMARY KEY (object);
CREATE INDEX outbox_events_created_at_idx ON public.outbox_events USING brin (created_at);
CREATE UNIQUE INDEX outbox_events_versions ON public.outbox_events USING btree (aggregate_type, aggregate_id, aggregate_version) WHERE (aggregate_version IS NOT NULL);
CREATE INDEX parked_events_consumer_aggregate_type_aggregate_id_aggregat_idx ON public.parked_events USING btree (consumer, aggregate_type, aggregate_id, aggregate_version, seq) WHERE (resolved_at IS NULL);
CREATE INDEX processed_events_processed_at_idx ON public.processed_events USING brin (processed_at);
CREATE TRIGGER walpost_append_only BEFORE UPDATE ON public.outbox_events FOR EACH ROW EXECUTE FUNCTION walpost.append_only();
ALTER TABLE public.outbox_events ENABLE ALWAYS TRIGGER walpost_append_only;
CREATE TRIGGER walpost_append_only_truncate BEFORE TRUNCATE ON public.outbox_events FOR EACH STATEMENT EXECUTE FUNCTION walpost.append_only();
ALTER TABLE public.outbox_events ENABLE ALWAYS TRIGGER walpost_append_only_truncate;
