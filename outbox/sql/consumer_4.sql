-- begun counts the attempts whose result is unknown.
alter table {schema}parked_events add column if not exists begun integer not null default 0;
