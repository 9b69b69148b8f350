create index if not exists parked_events_arrival_idx on {schema}parked_events (consumer, aggregate_type, aggregate_id, seq)
 where resolved_at is null;

create index if not exists parked_events_waiting_idx on {schema}parked_events (consumer, next_attempt_at)
 where resolved_at is null and reason in ('gap', 'held');

create index if not exists parked_events_stale_idx on {schema}parked_events (consumer, resolved_at) where resolution = 'stale';
