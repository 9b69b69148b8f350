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
ALTER FUNCTION public.continue_at(for_consumer text, at_event uuid) OWNER TO {name}_owner;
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
ALTER FUNCTION public.continue_at_first(for_consumer text) OWNER TO {name}_owner;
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
ALTER FUNCTION public.event_key(name bytea, longest integer) OWNER TO {name}_owner;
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
ALTER FUNCTION public.park_event(for_consumer text, failed_event uuid, why text, from_topic text, from_partition integer, at_offset bigint, record_key bytea, record_value bytea, record_headers text[]) OWNER TO {name}_owner;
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
ALTER FUNCTION public.receive_event(for_consumer text, from_topic text, from_partition integer, at_offset bigint, record_key bytea, record_value bytea, record_headers text[], from_beginning boolean) OWNER TO {name}_owner;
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
SET default_tablespace = '';
SET default_table_access_method = heap;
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
CREATE TABLE public.consumer_positions (
    consumer text NOT NULL,
    aggregate_type text NOT NULL,
    aggregate_id text NOT NULL,
    version bigint NOT NULL,
    updated_at timestamp with time zone DEFAULT now() NOT NULL
)
WITH (fillfactor='70');
ALTER TABLE public.consumer_positions OWNER TO {name}_owner;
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
ALTER TABLE public.consumer_starts OWNER TO {name}_owner;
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
    CONSTRAINT outbox_events_headers_check CHECK (((jsonb_typeof(headers) = 'object'::text) AND (NOT jsonb_path_exists(headers, '$.**?(@ >= 10000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000 || @ <= -10000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000).double()'::jsonpath)) AND (pg_column_size((headers || '{}'::jsonb)) <= 65536) AND (octet_length((headers)::text) <= 1000000) AND ((headers - '{id,aggregate_type,event_type,schema_version,aggregate_version,occurred_at,traceparent,tracestate,tenant_id,tenantId,tenant,aggregateVersion,aggregateversion}'::text[]) = headers) AND (NOT jsonb_path_exists(headers, '$.keyvalue()."key"?(@ starts with "walpost-" || @ starts with "ce_")'::jsonpath)))),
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
ALTER TABLE public.processed_events OWNER TO {name}_owner;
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
    recent text[] DEFAULT '{}'::text[] NOT NULL,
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
    topic text[] DEFAULT '{}'::text[] NOT NULL
)
WITH (fillfactor='50');
ALTER TABLE walpost.checkpoint OWNER TO {name}_owner;
COMMENT ON TABLE walpost.checkpoint IS 'walpost schema version 2';
CREATE TABLE walpost.checkpoint_offset (
    slot text NOT NULL,
    topic text NOT NULL,
    partition integer NOT NULL,
    log_offset bigint NOT NULL,
    older_offset bigint,
    newer_offset bigint,
    first_offset bigint,
    topic_id text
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
    detail text NOT NULL,
    tables text[] DEFAULT '{}'::text[] NOT NULL,
    published_before xid8,
    offsets jsonb,
    recent text[] DEFAULT '{}'::text[] NOT NULL,
    requested_at timestamp with time zone,
    problem text DEFAULT ''::text NOT NULL,
    rows_read bigint DEFAULT 0 NOT NULL,
    deleted bigint,
    counted_in text DEFAULT ''::text NOT NULL,
    deletes boolean DEFAULT false NOT NULL,
    parts jsonb,
    dropped boolean DEFAULT false NOT NULL,
    noted_at timestamp with time zone DEFAULT now() NOT NULL,
    closed_at timestamp with time zone,
    closed_by text,
    closed_because text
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
    detail text NOT NULL,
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
    value_sha256 bytea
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
INSERT INTO public.consumer_positions VALUES ('billing', 'order', 'order-1', 5, '2027-01-01 18:31:57.524636+00');
INSERT INTO public.consumer_positions VALUES ('billing', 'order', 'order-2', 5, '2027-01-01 18:31:57.525846+00');
INSERT INTO public.consumer_positions VALUES ('billing', 'order', 'order-0', 5, '2027-01-01 18:31:57.526941+00');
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
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (1, '00000000-0000-4000-8000-000000000001', 'order', 'order-1', 1, 'Changed', 1, '1', '2027-01-01 18:31:55.171699+00', '2027-01-01 18:31:55.1713+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (2, '00000000-0000-4000-8000-000000000002', 'order', 'order-2', 1, 'Changed', 1, '2', '2027-01-01 18:31:55.193823+00', '2027-01-01 18:31:55.193676+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (3, '00000000-0000-4000-8000-000000000003', 'order', 'order-0', 1, 'Changed', 1, '3', '2027-01-01 18:31:55.196998+00', '2027-01-01 18:31:55.196833+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (4, '00000000-0000-4000-8000-000000000004', 'order', 'order-1', 2, 'Changed', 1, '4', '2027-01-01 18:31:55.201213+00', '2027-01-01 18:31:55.201065+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (5, '00000000-0000-4000-8000-000000000005', 'order', 'order-2', 2, 'Changed', 1, '5', '2027-01-01 18:31:55.209751+00', '2027-01-01 18:31:55.209603+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (6, '00000000-0000-4000-8000-000000000006', 'order', 'order-0', 2, 'Changed', 1, '6', '2027-01-01 18:31:55.211592+00', '2027-01-01 18:31:55.211478+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (7, '00000000-0000-4000-8000-000000000007', 'order', 'order-1', 3, 'Changed', 1, '7', '2027-01-01 18:31:55.219232+00', '2027-01-01 18:31:55.21906+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (8, '00000000-0000-4000-8000-000000000008', 'order', 'order-2', 3, 'Changed', 1, '8', '2027-01-01 18:31:55.220891+00', '2027-01-01 18:31:55.22079+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (9, '00000000-0000-4000-8000-000000000009', 'order', 'order-0', 3, 'Changed', 1, '9', '2027-01-01 18:31:55.227448+00', '2027-01-01 18:31:55.227308+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (10, '00000000-0000-4000-8000-00000000000a', 'order', 'order-1', 4, 'Changed', 1, '10', '2027-01-01 18:31:55.232468+00', '2027-01-01 18:31:55.23229+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (11, '00000000-0000-4000-8000-00000000000b', 'order', 'order-2', 4, 'Changed', 1, '11', '2027-01-01 18:31:56.731621+00', '2027-01-01 18:31:56.729233+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (12, '00000000-0000-4000-8000-00000000000c', 'order', 'order-0', 4, 'Changed', 1, '12', '2027-01-01 18:31:56.750537+00', '2027-01-01 18:31:56.750119+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (13, '00000000-0000-4000-8000-00000000000d', 'order', 'order-1', 5, 'Changed', 1, '13', '2027-01-01 18:31:56.755354+00', '2027-01-01 18:31:56.755116+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (14, '00000000-0000-4000-8000-00000000000e', 'order', 'order-2', 5, 'Changed', 1, '14', '2027-01-01 18:31:56.762998+00', '2027-01-01 18:31:56.760166+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (15, '00000000-0000-4000-8000-00000000000f', 'order', 'order-0', 5, 'Changed', 1, '15', '2027-01-01 18:31:56.773431+00', '2027-01-01 18:31:56.773077+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (16, '00000000-0000-4000-8000-000000000010', 'order', 'order-1', 6, 'Changed', 1, '16', '2027-01-01 18:31:56.777549+00', '2027-01-01 18:31:56.777438+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (17, '00000000-0000-4000-8000-000000000011', 'order', 'order-2', 6, 'Changed', 1, '17', '2027-01-01 18:31:56.785096+00', '2027-01-01 18:31:56.784971+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (18, '00000000-0000-4000-8000-000000000012', 'order', 'order-0', 6, 'Changed', 1, '18', '2027-01-01 18:31:56.794603+00', '2027-01-01 18:31:56.793171+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (19, '00000000-0000-4000-8000-000000000013', 'order', 'order-1', 7, 'Changed', 1, '19', '2027-01-01 18:31:56.803658+00', '2027-01-01 18:31:56.803522+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (20, '00000000-0000-4000-8000-000000000014', 'order', 'order-2', 7, 'Changed', 1, '20', '2027-01-01 18:31:56.811472+00', '2027-01-01 18:31:56.811376+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (21, '00000000-0000-4000-8000-000000000015', 'order', 'order-0', 7, 'Changed', 1, '21', '2027-01-01 18:31:57.26786+00', '2027-01-01 18:31:57.260522+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (22, '00000000-0000-4000-8000-000000000016', 'order', 'order-1', 8, 'Changed', 1, '22', '2027-01-01 18:31:57.295664+00', '2027-01-01 18:31:57.295552+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (23, '00000000-0000-4000-8000-000000000017', 'order', 'order-2', 8, 'Changed', 1, '23', '2027-01-01 18:31:57.304187+00', '2027-01-01 18:31:57.304074+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (24, '00000000-0000-4000-8000-000000000018', 'order', 'order-0', 8, 'Changed', 1, '24', '2027-01-01 18:31:57.310661+00', '2027-01-01 18:31:57.310544+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (25, '00000000-0000-4000-8000-000000000019', 'order', 'order-1', 9, 'Changed', 1, '25', '2027-01-01 18:31:57.325589+00', '2027-01-01 18:31:57.325194+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (26, '00000000-0000-4000-8000-00000000001a', 'order', 'order-2', 9, 'Changed', 1, '26', '2027-01-01 18:31:57.32981+00', '2027-01-01 18:31:57.329684+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (27, '00000000-0000-4000-8000-00000000001b', 'order', 'order-0', 9, 'Changed', 1, '27', '2027-01-01 18:31:57.333603+00', '2027-01-01 18:31:57.333508+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (28, '00000000-0000-4000-8000-00000000001c', 'order', 'order-1', 10, 'Changed', 1, '28', '2027-01-01 18:31:57.337292+00', '2027-01-01 18:31:57.337172+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (29, '00000000-0000-4000-8000-00000000001d', 'order', 'order-2', 10, 'Changed', 1, '29', '2027-01-01 18:31:57.338662+00', '2027-01-01 18:31:57.338575+00', NULL, NULL, NULL, NULL);
INSERT INTO public.outbox_events OVERRIDING SYSTEM VALUE VALUES (30, '00000000-0000-4000-8000-00000000001e', 'order', 'order-0', 10, 'Changed', 1, '30', '2027-01-01 18:31:57.344987+00', '2027-01-01 18:31:57.344899+00', NULL, NULL, NULL, NULL);
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000001', '2027-01-01 18:31:57.471911+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000002', '2027-01-01 18:31:57.494193+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000003', '2027-01-01 18:31:57.496424+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000004', '2027-01-01 18:31:57.498497+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000005', '2027-01-01 18:31:57.506409+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000006', '2027-01-01 18:31:57.510701+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000007', '2027-01-01 18:31:57.512582+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000008', '2027-01-01 18:31:57.513817+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-000000000009', '2027-01-01 18:31:57.514929+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-00000000000a', '2027-01-01 18:31:57.515921+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-00000000000b', '2027-01-01 18:31:57.516947+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-00000000000c', '2027-01-01 18:31:57.523597+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-00000000000d', '2027-01-01 18:31:57.524795+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-00000000000e', '2027-01-01 18:31:57.525967+00');
INSERT INTO public.processed_events VALUES ('billing', '00000000-0000-4000-8000-00000000000f', '2027-01-01 18:31:57.527079+00');
INSERT INTO walpost.checkpoint VALUES ('{name}', '7725903504951386311', 1, '0/1F7A460', '84eEaO5ASB6rRFfu4eIIVA', '2027-01-01 18:31:56.043844+00', '35edc6d570ad', 1, '{75/0}', '2027-01-01 18:31:56.551079+00', '{"Name":"{name}","OID":17057,"Insert":true,"Update":false,"Delete":false,"Truncate":false,"ViaRoot":true,"AllTables":false,"Version":"831","Tables":[{"Schema":"public","Name":"outbox_events","OID":17025,"Membership":17058,"Partitioned":false,"Version":"831","Always":true,"Unwritten":false,"Named":"831","Reowned":true,"Schemas":{"Written":"545","Rights":-2224884906585957765,"Others":0},"Toast":17049,"Columns":null}],"Looked":{"LSN":33001488,"OldestXID":"850","NextXID":"850"}}', '{"17025 public.outbox_events"}', '851', '854', '0/1F7A460', '852', '2027-01-01 18:31:56.011961+00', 'none', '{"847 public.outbox_events"}', 2097152, 1, '8d3e78e56a6f', '', '', NULL, NULL, '854', '{name}_relay', '{}', NULL, '17021 00000001 1798827086.047584 never', false, '[]', false, '{}', '{{name}}');
INSERT INTO walpost.checkpoint_offset VALUES ('{name}', '{name}', 0, 7, 0, 0, 0, '84eEaO5ASB6rRFfu4eIIVA tsl0GCgkTmqZO5z7N9rQVQ');
INSERT INTO walpost.checkpoint_offset VALUES ('{name}', '{name}', 1, 3, 0, 0, 0, '84eEaO5ASB6rRFfu4eIIVA tsl0GCgkTmqZO5z7N9rQVQ');
INSERT INTO walpost.operator_log OVERRIDING SYSTEM VALUE VALUES (1, '35edc6d570ad', '2027-01-01 18:31:56.634852+00', '{name}', '{name}_relay', 'instance 35edc6d570ad from 127.0.0.1', 'walpost run', '{"the topic of public.outbox_events",{name},"the key of public.outbox_events",<aggregate_id>,"the partition column of public.outbox_events",none,"routing transforms","",kafka.partitioner,murmur2,topic,{name},"settings of the probes",cda0e2a5bda846ed,"events are kept in {name}",true,"columns.partition of public.outbox_events","",route.topic.regex,(?<routedByValue>.*),"partition count of {name}",2}', '', '{}', 'routing recorded');
INSERT INTO walpost.outbox_schema VALUES ('walpost.append_only', 1, '2027-01-01 18:31:54.58499+00', '{name}_owner');
INSERT INTO walpost.outbox_schema VALUES ('public.outbox_events', 1, '2027-01-01 18:31:54.58499+00', '{name}_owner');
INSERT INTO walpost.outbox_schema VALUES ('walpost.aggregate_versions', 1, '2027-01-01 18:31:54.58499+00', '{name}_owner');
INSERT INTO walpost.outbox_schema VALUES ('public.processed_events', 8, '2027-01-01 18:31:54.58499+00', '{name}_owner');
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
CREATE INDEX parked_events_consumer_aggregate_type_aggregate_id_aggregat_idx ON public.parked_events USING btree (consumer, aggregate_type, aggregate_id, aggregate_version, seq) WHERE (resolved_at IS NULL);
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
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.consumer_floors TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.consumer_groups TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.consumer_positions TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.consumer_starts TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.effects TO {name}_app;
GRANT SELECT ON TABLE public.outbox_events TO {name}_relay;
GRANT INSERT ON TABLE public.outbox_events TO {name}_app;
GRANT SELECT ON SEQUENCE public.outbox_events_seq_seq TO {name}_relay;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.parked_events TO {name}_app;
GRANT SELECT,INSERT,DELETE,UPDATE ON TABLE public.processed_events TO {name}_app;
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
