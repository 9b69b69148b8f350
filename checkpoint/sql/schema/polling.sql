-- The tables that only an installation with polling has.

-- poll_cursor takes the place of a slot for a polling relay. The relay publishes windows of rows in order: a window has
-- the rows that are visible in its snapshot and not in the previous one. A window is stored before any of its rows is
-- published, so that it is the same after a crash.
create table if not exists walpost.poll_cursor (
  -- The cursor's name, as in `checkpoint.slot`.
  source            text primary key,
  -- The outbox table.
  outbox            text not null,
  -- The PostgreSQL cluster that the snapshots belong to.
  system_identifier text not null,
  -- The database that the snapshots belong to.
  database_oid      oid not null,
  -- Every row that is visible in this snapshot is published, is quarantined, or predates the cursor.
  done_snapshot     pg_snapshot not null,
  -- When that snapshot was taken.
  done_at           timestamptz not null default now(),
  -- The position of the first row that may be unpublished. Positions take the place of LSNs.
  position          bigint not null default 1,
  -- The snapshot that ends each open window.
  window_end        pg_snapshot[] not null default '{}',
  -- When each window was opened. With marks, since when the first entry of `marks` has been first.
  window_at         timestamptz[] not null default '{}',
  -- The sequence number of each window's first row that may be unpublished. With marks, a digest of each row in
  -- `marks`, which tells it from a later row with the same number.
  window_seq        bigint[] not null default '{}',
  -- The position of each of those rows. Another row's position is its number - `window_seq` + `window_position`.
  -- Up to three more elements can follow: the sequence number up to which no row is missing, the count of deleted rows
  -- then, and a number that `TRUNCATE` changes.
  window_position   bigint[] not null default '{}',
  -- The instance that took the lease last.
  owner             text not null default '',
  -- The number of leases taken. Only the instance that raised it last may write.
  epoch             bigint not null default 0,
  -- When the lease ends.
  lease_until       timestamptz not null default '-infinity',
  -- The column in which published rows are marked. If it is set, there are no windows.
  mark_column       text not null default '',
  -- With marks, the sequence numbers of the rows in flight. The first of them has `position`.
  marks             bigint[] not null default '{}'
) with (fillfactor = 50);

-- poll_worker lists the instances that divide a cursor's shares. It does not decide who publishes a share; the lease does.
create table if not exists walpost.poll_worker (
  -- The name of the first share.
  source   text not null,
  -- The instance's id.
  instance text not null,
  -- When it joined.
  since    timestamptz not null default now(),
  -- Its last heartbeat.
  seen_at  timestamptz not null default now(),
  -- Its host name.
  host     text not null default '',
  -- Its topic template.
  topic    text not null default '',
  -- Whether it takes no share, because an older instance has another template.
  excluded boolean not null default false,
  -- Why its shares are not ready, as a JSON object by share. `status` shows it.
  troubles text not null default '',
  primary key (source, instance)
) with (fillfactor = 50);
