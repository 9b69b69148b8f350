-- next_offset is a copy of the group's offset, which outlives Kafka's. sample_offset and sample_checksum identify a record
-- that was read, and so reveal a recreated topic. workers is the crash guard's state for concurrent handlers.
alter table {schema}consumer_starts
  add column if not exists next_offset bigint,
  add column if not exists sample_offset bigint,
  add column if not exists sample_checksum bigint,
  add column if not exists workers jsonb;
