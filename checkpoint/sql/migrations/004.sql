alter table walpost.checkpoint
  add column if not exists exact_lsn pg_lsn,
  add column if not exists exact_epoch bigint;

alter table walpost.checkpoint_offset
  add column if not exists last_write bigint[];
