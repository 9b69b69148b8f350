-- The stored rows meet the narrower check, so they are not read again.
alter table {schema}parked_events drop constraint if exists parked_events_reason_check,
  add constraint parked_events_reason_check check (reason in ('gap', 'failed', 'crash', 'held', 'too_old', 'unhandled')) not valid;

create index if not exists parked_events_unhandled_idx on {schema}parked_events (consumer, next_attempt_at)
 where resolved_at is null and reason = 'unhandled';

create index if not exists parked_events_ignored_idx on {schema}parked_events (consumer, resolved_at)
 where resolution = 'ignored' and reason = 'unhandled';

-- handlers has the seconds for which events still wait for a handler, by event type and aggregate type, as of handlers_at.
-- A repeated run takes no lock, because consumers read this table both before and after parked_events.
do $$ begin
  if not exists (select from pg_attribute where attname = 'handlers' and attrelid = (
                   select typrelid from pg_type where oid = pg_typeof(null::{schema}consumer_groups))) then
    alter table {schema}consumer_groups add column handlers jsonb not null default '{}', add column handlers_at timestamptz;
  end if;
end $$;
