-- began_late is true if the partition's first bookmark was above offset 0, so the group may never read some aggregates' version 1.
alter table {schema}consumer_starts add column if not exists began_late boolean not null default false;
