-- name: configureSession
-- configureSession sets up a direct connection of the Store.
--
-- A checkpoint waits for no standby: the server may take the relay for a synchronous standby, and each would wait for
-- the other. A lock wait is short, because other goroutines wait for the connection. lz4 stores a large refused event,
-- which holds memory until then, in a seventh of the default method's time.
set synchronous_commit = local;
set lock_timeout = '2s';
select set_config(name, 'lz4', false) from pg_settings where name = 'default_toast_compression' and 'lz4' = any(enumvals);

-- name: probeWALFile
-- probeWALFile fails on a managed service that refuses pg_walfile_name, from which other statements take the timeline.
select case when not pg_is_in_recovery() then pg_walfile_name(pg_current_wal_insert_lsn()) end;

-- name: enableSyncCommit
-- enableSyncCommit makes commits wait for synchronous standbys, unless the relay may be one itself: the commit would then
-- wait for the slot to pass the event that it quarantines. A role without pg_read_all_stats cannot see sync_state, and
-- assumes the worst if synchronous_standby_names has a wildcard.
select set_config('synchronous_commit', case when exists (
  select from pg_replication_slots s left join pg_stat_replication r on s.active_pid = r.pid
   where s.slot_name = @slot and s.active
     and coalesce(r.sync_state in ('sync', 'quorum'), current_setting('synchronous_standby_names') like '%*%')) then 'local' else 'on' end, false);

-- name: disableSyncCommit
-- disableSyncCommit undoes enableSyncCommit.
set synchronous_commit = local;

-- name: disableNestedLoops
-- disableNestedLoops precedes statements that join the quarantine with a list. The quarantine can grow by 100,000 events
-- while the statistics say that it is empty, and a nested loop would then read it once for each entry of the list.
set {{if transaction}}local{{else}}session{{end}} enable_nestloop = off;

-- name: enableNestedLoops
-- enableNestedLoops undoes disableNestedLoops.
set {{if transaction}}local{{else}}session{{end}} enable_nestloop to default;

-- name: preferIndexOrder
-- preferIndexOrder precedes a statement that needs only the start of an index. If the statistics promise few rows, the server
-- would otherwise read and sort all of them.
select set_config('enable_seqscan', 'off', true), set_config('enable_bitmapscan', 'off', true);

-- name: allowLongRead
-- allowLongRead lifts the limits that a large result would exceed. statement_timeout includes the time to send it, and the
-- transaction is idle while the network's buffers drain.
select set_config('statement_timeout', '0', true), set_config('idle_in_transaction_session_timeout', '5min', true);

-- name: readServer
-- readServer identifies the server. The result changes with a restart.
select {{pg.Server()}};

-- name: showClaim
-- showClaim takes a shared lock that lasts as long as the session, and so outlives the tables.
select pg_try_advisory_lock_shared(hashtextextended(@lock::text, 0));

-- name: readClaim
-- readClaim returns who claimed the checkpoint last.
select owner, epoch from walpost.checkpoint where slot = @slot;

-- name: readInsertPosition
-- readInsertPosition returns the end of the WAL.
select pg_current_wal_insert_lsn()::text;

-- name: readFlushPosition
-- readFlushPosition returns the end of the durable WAL.
select pg_current_wal_flush_lsn()::text;

-- name: readPositionForStandbys
-- readPositionForStandbys returns the end of the durable WAL if logical slots wait for standbys, and otherwise 0/0.
select (case when coalesce(current_setting('synchronized_standby_slots', true), '') = '' then '0/0' else pg_current_wal_flush_lsn() end)::text;
