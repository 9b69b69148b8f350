create or replace function {schema}park_event(
  for_consumer text, failed_event uuid, why text, -- an event that receive_event gave for this record, in a transaction that was rolled back
  from_topic text, from_partition integer, at_offset bigint, record_key bytea, record_value bytea, record_headers text[]
) returns void language plpgsql as $$
#variable_conflict use_column
declare
  e        record;
  h        jsonb := '{}';
  occurred timestamptz;
begin
  update {schema}parked_events set reason = 'failed', error = left(coalesce(why, ''), 2000), attempts = attempts + 1, begun = 0
   where consumer = for_consumer and event_id = failed_event and resolved_at is null;
  if found then -- it has waited, so it is kept already
    return;
  end if;
  begin -- receive_event reads the record, and what it has written is rolled back
    select * into e from {schema}receive_event(for_consumer, from_topic, from_partition, at_offset, record_key, record_value, record_headers);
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
  insert into {schema}processed_events (consumer, event_id) values (for_consumer, e.event_id) on conflict do nothing;
  if not found then -- the same, just now
    return;
  end if;
  delete from {schema}processed_events where consumer = for_consumer and event_id = e.event_id;
  if e.aggregate_version is not null then -- later versions wait, also where this is the first one seen
    insert into {schema}consumer_positions (consumer, aggregate_type, aggregate_id, version)
    values (for_consumer, e.aggregate_type, e.aggregate_id, e.aggregate_version - 1) on conflict do nothing;
  end if;
  for i in reverse cardinality(record_headers) - 1 .. 1 by 2 loop -- of several of one name the first counts
    h := h || jsonb_strip_nulls(jsonb_build_object(record_headers[i], record_headers[i + 1]));
  end loop;
  begin
    occurred := h->>'occurred_at';
  exception when data_exception then
  end;
  insert into {schema}parked_events as p (consumer, event_id, aggregate_type, aggregate_id, aggregate_version, event_type, schema_version,
    occurred_at, tenant_id, traceparent, tracestate, topic, kafka_partition, kafka_offset, key, value, headers, reason, error, attempts)
  values (for_consumer, e.event_id, e.aggregate_type, e.aggregate_id, e.aggregate_version, e.event_type, case when h->>'schema_version' ~ '^[0-9]{1,9}$' then (h->>'schema_version')::integer else 1 end,
    case when isfinite(occurred) then occurred end, h->>'tenant_id', h->>'traceparent', h->>'tracestate', from_topic, from_partition, at_offset, record_key, record_value,
    (select jsonb_agg(jsonb_build_object('k', record_headers[i], 'v',
              translate(encode(convert_to(record_headers[i + 1], 'UTF8'), 'base64'), chr(10), '')) order by i)
       from generate_series(1, cardinality(record_headers), 2) i), 'failed', left(coalesce(why, ''), 2000), 1)
  on conflict (consumer, event_id) do update set reason = excluded.reason, error = excluded.error, attempts = excluded.attempts, begun = 0,
    parked_at = now(), next_attempt_at = excluded.next_attempt_at, resolved_at = null, resolved_by = null, resolution = null;
end $$;
