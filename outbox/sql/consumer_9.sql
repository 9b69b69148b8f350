-- walpost_event is a row of receive_record and retry_parked.
do $$ begin
  create type {schema}walpost_event as (
    outcome text, event_id uuid, event_type text, aggregate_type text, aggregate_id text, aggregate_version bigint, payload bytea,
    schema_version integer, occurred_at timestamptz, tenant_id text, traceparent text, tracestate text,
    header_names text[], header_values bytea[], topic text, key bytea, reason text
  );
exception when duplicate_object then
end $$;

create index if not exists parked_events_failed_idx on {schema}parked_events (consumer, next_attempt_at)
 where resolved_at is null and reason = 'failed';
