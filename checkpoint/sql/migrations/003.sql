alter table walpost.checkpoint
  add column if not exists snapshot_progress jsonb;
