-- first_offset and first_checksum identify the first record that a consumer read, if it began after the partition's start.
-- It rewinds no further, because it cannot deduplicate the earlier records.
alter table {schema}consumer_starts
  add column if not exists first_offset bigint,
  add column if not exists first_checksum bigint;
