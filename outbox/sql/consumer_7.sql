-- failing and failing_since identify the event whose handler fails, so that a restart does not reset its timer.
alter table {schema}consumer_starts add column if not exists failing_since timestamptz, add column if not exists failing uuid;
