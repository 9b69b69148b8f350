-- name: readOldestTransaction
-- readOldestTransaction returns the oldest running transaction. What older ones wrote predates a slot that is created next.
select pg_snapshot_xmin(pg_current_snapshot())::text;

-- name: beginCheckpoint
-- beginCheckpoint records where a new slot begins, unless the checkpoint already knows of a slot.
insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, saved_at, published_before, next_before, next_lsn, counted_in, database_id)
values (@slot, @system_id, 0, '0/0', '', now(), @oldest::xid8, @oldest::xid8, @lsn::pg_lsn,
        {{stored.StatsPeriod({{if wal_file}}pg_walfile_name(pg_current_wal_insert_lsn()){{else}}null::text{{end}})}},
        coalesce((select max(database_id) from walpost.checkpoint having max(database_id) <> ''), left(md5(gen_random_uuid()::text), 12)))
on conflict (slot) do update set saved_at = excluded.saved_at, system_identifier = coalesce(nullif(checkpoint.system_identifier, ''), excluded.system_identifier),
       published_before = excluded.published_before, next_before = excluded.next_before, next_lsn = excluded.next_lsn, counted_in = excluded.counted_in,
       deletes = checkpoint.deletes or checkpoint.counted_in not in ('', excluded.counted_in)
 where checkpoint.lsn = '0/0' and checkpoint.published_before is null;

-- name: printedBeforeSlot
-- printedBeforeSlot is the first half of beginCheckpoint, for a script that creates the slot next. The script may stop before
-- that, so published_before, which shows that there was a slot, is left to the second half. A cursor exists by now.
insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, published_before, next_before, database_id)
values ({{slot}}, '', 0, '0/0', '', {{if wal}}null, pg_snapshot_xmin(pg_current_snapshot()){{else}}pg_snapshot_xmin(pg_current_snapshot()), null{{end}},
        coalesce((select max(database_id) from walpost.checkpoint having max(database_id) <> ''), left(md5(gen_random_uuid()::text), 12)));

-- name: printedAfterSlot
-- printedAfterSlot is the second half. It keeps a position that is already stored, so that the first relay notices a slot
-- that was recreated.
update walpost.checkpoint c set published_before = coalesce(published_before, next_before), next_before = coalesce(published_before, next_before),
       next_lsn = s.confirmed_flush_lsn, saved_at = now(),
       system_identifier = (select system_identifier::text from pg_control_system()),
       counted_in = {{stored.StatsPeriod(pg_walfile_name(pg_current_wal_insert_lsn()))}}
  from pg_replication_slots s where s.slot_name = c.slot and c.slot = {{slot}} and c.epoch = 0 and c.next_lsn is null;

-- name: moveToNewSlot
-- moveToNewSlot ends the open-ended gaps where a new slot begins, and moves the checkpoint there in the same statement. The
-- publication's fingerprint is void in another cluster, and after a dump the OIDs of tables and partitions are too.
with ended as (
  update walpost.gap set to_lsn = @lsn::pg_lsn where slot = @slot and closed_at is null and to_lsn is null and reason <> 'table_unknown')
update walpost.checkpoint set lsn = @lsn::pg_lsn, system_identifier = coalesce(nullif(@system_id, ''), system_identifier),
       publication = case when @system_id not in ('', system_identifier) or written_by::xid <> checkpoint.xmin then '' else publication end,
       tables = case when written_by::xid <> checkpoint.xmin then '{}' else tables end,
       parts = case when written_by::xid <> checkpoint.xmin then null else parts end,
       {{KeepOrigin()}}
 where slot = @slot;

-- name: moveAfterOtherTool
-- moveAfterOtherTool moves the checkpoint to where another tool left the slot. Without producers, the deduplication scan
-- recognizes that tool's records by their content.
update walpost.checkpoint set lsn = @lsn::pg_lsn, producers = '{}', {{KeepOrigin()}}
 where slot = @slot and lsn <= @lsn::pg_lsn;

-- name: skipWAL
-- skipWAL moves the checkpoint to where an operator or the guard is about to advance or drop the slot.
update walpost.checkpoint set {{KeepOrigin()}},
       lsn = case when lsn = '0/0' then lsn else greatest(lsn, @to::pg_lsn) end,
       next_lsn = case when lsn = '0/0' then greatest(next_lsn, @to::pg_lsn) else next_lsn end,
       published_before = case when @before <> '' then greatest(published_before, nullif(@before, '')::xid8)
                               when next_lsn <= @to::pg_lsn then next_before else published_before end,
       publication = case when @dropped::boolean then '' else publication end,
       ahead = case when @ahead > 0 then @ahead else ahead end, ahead_epoch = case when @ahead > 0 then epoch else ahead_epoch end
 where slot = @slot;

-- name: saveFirstPublication
-- saveFirstPublication stores the publication's fingerprint and its tables' partitions, unless a fingerprint is stored.
update walpost.checkpoint set publication = @mark, parts = coalesce(parts, {{stored.Partitions(select t.oid from {{stored.MarkTables(@mark)}} t)}}),
       {{KeepOrigin()}}
 where slot = @slot and coalesce(publication, '') = '';

-- name: addUnpublishedTables
-- addUnpublishedTables appends to the fingerprint's list of unpublished tables. It needs no claim, because a stalled relay
-- may have none.
update walpost.checkpoint set publication = {{stored.MarkWithUnpublished(publication, @list::text::jsonb)}},
       {{KeepOrigin()}}
 where slot = @slot and publication <> '' and not {{stored.MarkHasUnpublished(publication, @list::text::jsonb)}};

-- name: readPublication
-- readPublication returns the publication's fingerprint, or an empty string.
select coalesce(max(publication), '') from walpost.checkpoint where slot = @slot;

-- name: readSnapshot
-- readSnapshot returns the state of the rows that predate the slot.
select snapshot from walpost.checkpoint where slot = @slot;

-- name: readSnapshotAtStart
-- readSnapshotAtStart returns that state, and whether nobody has checked for such rows. init and its script do that when
-- they record where the slot begins. A slot whose checkpoint was dropped has a gap for all rows.
select coalesce(c.snapshot, 'none') as state,
       coalesce(c.snapshot = 'none' and c.epoch = 0 and c.lsn = '0/0' and c.next_lsn is null, true)
         and not exists (select from walpost.gap where slot = @slot and reason = 'checkpoint_missing') as unchecked
  from (select) one left join walpost.checkpoint c on c.slot = @slot;

-- name: saveSnapshot
-- saveSnapshot stores that state.
update walpost.checkpoint set snapshot = @snapshot, {{KeepOrigin()}}
 where slot = @slot;

-- name: saveSnapshotProgress
-- saveSnapshotProgress stores how far the snapshot is, or clears that if @document is empty.
with claim as (
  update walpost.checkpoint set snapshot_progress = nullif(@document::text, '')::jsonb,
         {{KeepOrigin()}}
   where slot = @slot and epoch = @epoch returning slot)
select count(*) from claim;

-- name: markSnapshotUndecided
-- markSnapshotUndecided records that such rows exist, unless their state is known. A slot that was created by hand has no checkpoint yet.
insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, snapshot, database_id)
values (@slot, '', 0, '0/0', '', 'undecided',
        coalesce((select max(database_id) from walpost.checkpoint having max(database_id) <> ''), left(md5(gen_random_uuid()::text), 12)))
on conflict (slot) do update set snapshot = 'undecided', {{KeepOrigin()}}
 where checkpoint.snapshot = 'none';

-- name: markSnapshotOwed
-- markSnapshotOwed records that a snapshot of those rows is owed. It precedes the slot, so it may have to create the checkpoint.
insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, snapshot, database_id)
values (@slot, @system_id, 0, '0/0', '', 'begun',
        coalesce((select max(database_id) from walpost.checkpoint having max(database_id) <> ''), left(md5(gen_random_uuid()::text), 12)))
on conflict (slot) do update set snapshot = 'begun', {{KeepOrigin()}};
