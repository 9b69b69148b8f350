-- The positions of aggregates whose events are older than the column positions may have been deleted.
do $$ begin
  lock table {schema}parked_events, {schema}consumer_floors in access exclusive mode; -- in the order of consumers
  alter table {schema}consumer_floors add column positions timestamptz;
  update {schema}consumer_floors set positions = floor;
exception when duplicate_column then
end $$;

-- Version 4 exists with and without this column.
alter table {schema}parked_events add column if not exists begun integer not null default 0;
