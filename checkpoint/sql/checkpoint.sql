-- name: loadCheckpoint
-- loadCheckpoint reads a checkpoint. It reads through to_jsonb the columns that are optional, or that incomplete
-- tables may lack.
--
-- published_before is void in a row from a dump, which is older than the id that it stores. The two ids are close to each
-- other, so the comparison also holds once their ages have wrapped around. pg_upgrade keeps transaction ids valid.
select system_identifier as system_id, timeline, lsn::text, kafka_cluster, publication, tables, saved_at as saved, owner, epoch,
       array(select jsonb_array_elements_text(j -> 'producers')) as producer_entries,
       case when j ->> 'ahead_epoch' = epoch::text then (j ->> 'ahead')::bigint end as ahead,
       case when age(c.xmin) <= age(published_before::xid) then published_before::text else '' end as published_before,
       coalesce(case when lsn = '0/0' then next_lsn end, '0/0')::text as began,
       coalesce(j ->> 'database_id', '') as database_id, coalesce(j ->> 'installation', '') as installation, coalesce(j ->> 'in_doubt', '') as in_doubt,
       coalesce(j ->> 'compare_to', '0/0') as compare_to, coalesce(j ->> 'role', '') as role,
       array(select jsonb_array_elements_text(j -> 'in_vain')) as in_vain, coalesce(j ->> 'snapshot_progress', '') as snapshot_progress,
       coalesce(j ->> 'snapshot', '') as snapshot,
       coalesce((j ->> 'exact_lsn')::pg_lsn = lsn, false) as exact, coalesce((j ->> 'exact_epoch')::bigint, 0) as exact_epoch,
       coalesce((j ->> 'written_by')::xid8::xid = c.xmin, false) as original,
       case when (j ->> 'written_by')::xid8::xid = c.xmin then j ->> 'advanced' end as advanced_json,
       greatest(extract(epoch from now() - updated_at), 0)::float8 as unpublished_seconds,
       exists (select from walpost.gap g where g.slot = c.slot and closed_at is null) as has_gaps
  from walpost.checkpoint c, to_jsonb(c) j where slot = @slot;

-- name: checkpointExists
-- checkpointExists reports whether a slot has a checkpoint. It needs no other table.
select exists (select from walpost.checkpoint where slot = @slot);

-- name: loadOffsets
-- loadOffsets reads a checkpoint's offsets.
select topic, partition as number, log_offset, coalesce((j ->> 'older_offset')::bigint, log_offset) as older_offset,
       coalesce(j ->> 'topic_id', '') as topic_id,
       case when (j #>> '{last_write,2}')::bigint = log_offset then array[j #>> '{last_write,0}', j #>> '{last_write,1}']::bigint[] end as write
  from walpost.checkpoint_offset o, to_jsonb(o) j where slot = @slot;

-- name: claim
-- claim creates the checkpoint or raises its epoch. It waits for a save in progress, and every later save of another
-- relay finds the wrong epoch. Unless @cleaned is set, it returns no row if forgetForeignPositions or
-- forgetDumpedAdvance has to run first, which saves an ordinary start their round trips. Unless @after is negative, it
-- also returns no row if the checkpoint has another epoch.
insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, owner, epoch, ahead, ahead_epoch)
values (@slot, @system_id, @timeline, '0/0', @kafka_cluster, @owner, 1, @ahead, 1)
on conflict (slot) do update set owner = excluded.owner, epoch = checkpoint.epoch + 1,
       system_identifier = coalesce(nullif(checkpoint.system_identifier, ''), excluded.system_identifier),
       timeline = coalesce(nullif(checkpoint.timeline, 0), excluded.timeline),
       kafka_cluster = coalesce(nullif(checkpoint.kafka_cluster, ''), excluded.kafka_cluster),
       ahead = excluded.ahead, ahead_epoch = checkpoint.epoch + 1,
       {{KeepOrigin()}}
 where (@after::bigint < 0 or checkpoint.epoch = @after::bigint)
   and (@cleaned::boolean or not exists (
         select from walpost.checkpoint c where slot = @slot
            and (@system_id <> '' and system_identifier not in ('', @system_id) or written_by::xid <> c.xmin
                 or written_by is null and to_jsonb(c) ->> 'advanced' is not null)))
returning epoch, lsn = '0/0' and to_jsonb(checkpoint) ->> 'published_before' is null as unused, {{pg.Server()}} as server,
          to_jsonb(checkpoint) -> 'exact_lsn' is not null as has_exact;

-- name: save
-- save stores the position and the changed offsets. It is one statement, so that a frozen relay holds no lock that its
-- successor needs. If the epoch has changed, even while the statement waited, it writes nothing.
with saved as (
  update walpost.checkpoint set system_identifier = @system_id, timeline = @timeline, kafka_cluster = @kafka_cluster,
         lsn = case when @fresh_position::boolean then @lsn::pg_lsn else greatest(lsn, @lsn::pg_lsn) end,
         updated_at = coalesce(now() - make_interval(secs => @unpublished::float8), updated_at), saved_at = now(),
         role = session_user, producers = @producers, ahead = @ahead, ahead_epoch = epoch, written_by = pg_current_xact_id(),
         -- A save without a position keeps that of its own epoch. Released events lie after the offsets, and do not come again.
         {{if exact}}exact_epoch = epoch, exact_lsn = case when not @exact::boolean or releasing <> '{}' then null
                                                           when @lsn::pg_lsn > '0/0' then @lsn::pg_lsn when exact_epoch = epoch then exact_lsn end,{{end}}
         -- With many tables these two are stored out of line, and keeping the old value writes no WAL for them.
         publication = case when publication = @publication then publication else @publication end,
         tables = case when tables <> @tables::text[] then @tables::text[] else tables end,
         -- The given transactions replace those of their tables. Other tables keep theirs within one history. Rows always stay.
         recent = @recent::text[] || array(
           select kept.entry from {{stored.Recent(recent)}} kept
            where kept.is_row or not @fresh_position::boolean and (written_by is null or written_by::xid = checkpoint.xmin)
              and kept.xid_table not in (select newer.xid_table from {{stored.Recent(@recent::text[])}} newer)),
         -- Once the mark has reached next_lsn, next_before takes effect and a new pair is taken. A mark on another timeline
         -- does not count: the relay may still be reading from a standby of the old primary.
         (published_before, next_before, next_lsn) = (
           select case when @fresh_position::boolean then null when reached then next_before else published_before end,
                  case when @fresh_position::boolean or reached is not false then pg_snapshot_xmin(pg_current_snapshot()) else next_before end,
                  case when @fresh_position::boolean or reached is not false
                       then {{if wal}}pg_current_wal_insert_lsn(){{else}}'FFFFFFFF/FFFFFFFF'::pg_lsn{{end}} else next_lsn end
             from (select nullif(next_lsn, 'FFFFFFFF/FFFFFFFF') <= @lsn::pg_lsn
                          {{if wal_file}}and ('x' || left(pg_walfile_name(pg_current_wal_insert_lsn()), 8))::bit(32)::integer = @timeline{{end}}) mark (reached))
   where slot = @slot and epoch = @epoch
  returning slot, (newer_before is null or newer_before <= published_before) and (shifted_at is null or shifted_at < now() - interval '1 minute') as shift_due),
given as (select unnest(@topics::text[]) as topic, unnest(@partitions::integer[]) as partition, unnest(@offsets::bigint[]) as log_offset
                 {{if exact}}, unnest(@write_offsets::bigint[]) as write_offset, unnest(@write_producers::bigint[]) as producer{{end}}),
forgotten as (
  delete from walpost.checkpoint_offset o using saved
   -- The first condition spares an ordinary save the scan, which would visit every row version that a long snapshot retains.
   where (@fresh::boolean or cardinality(@foreign_topics::text[]) > 0) and o.slot = saved.slot
     and (@fresh::boolean and not exists (select from given g where g.topic = o.topic and g.partition = o.partition)
       or (o.topic, o.partition) in (select * from unnest(@foreign_topics::text[], @foreign_partitions::integer[])))),
kept as (
  insert into walpost.checkpoint_offset (slot, topic, partition, log_offset, older_offset, newer_offset, first_offset{{if exact}}, last_write{{end}})
  select saved.slot, g.topic, g.partition, g.log_offset, g.log_offset, g.log_offset, g.log_offset
         {{if exact}}, case when g.write_offset >= 0 then array[g.write_offset, g.producer, g.log_offset] end{{end}}
    from saved, given g
  on conflict (slot, topic, partition) do update set log_offset = excluded.log_offset{{if exact}}, last_write = excluded.last_write{{end}}
   where @fresh::boolean or checkpoint_offset.log_offset < excluded.log_offset)
select count(*) > 0 as saved, coalesce(bool_or(shift_due), false) as shift_due from saved;

-- name: saveCursorProgress
-- saveCursorProgress follows save in a polling relay, and takes published_before from the cursor. A cursor's positions are
-- not LSNs, so next_lsn gets a value that save ignores.
update walpost.checkpoint set published_before = pg_snapshot_xmin(p.done_snapshot), next_lsn = 'FFFFFFFF/FFFFFFFF',
       {{KeepOrigin()}}
  from walpost.poll_cursor p where checkpoint.slot = @slot and checkpoint.epoch = @epoch and p.source = @slot;

-- name: shiftOffsets
-- shiftOffsets advances older_offset and newer_offset together with newer_before. It writes every offset, so it runs at
-- most once a minute.
with due as (
  update walpost.checkpoint set newer_before = pg_snapshot_xmax(pg_current_snapshot()), shifted_at = now(), written_by = pg_current_xact_id()
   where slot = @slot and epoch = @epoch
     and (newer_before is null or newer_before <= published_before) and (shifted_at is null or shifted_at < now() - interval '1 minute')
  returning slot)
update walpost.checkpoint_offset o set older_offset = newer_offset, newer_offset = log_offset from due where o.slot = due.slot;

-- name: saveInVain
-- saveInVain stores what the relay found missing in Kafka.
with claim as (
  update walpost.checkpoint set in_vain = @entries, {{KeepOrigin()}}
   where slot = @slot and epoch = @epoch returning slot)
select count(*) from claim;

-- name: saveAdvance
-- saveAdvance stores the gap that an external advance of the slot would leave, or clears it if @gap is null. The evidence
-- of deletions is copied the first time only, because the checkpoint moves on while the relay investigates.
with claim as (
  update walpost.checkpoint set {{KeepOrigin()}},
         advanced = jsonb_build_object('recent', recent, 'deleted', deleted, 'counted_in', counted_in, 'parts', parts)
                 || coalesce(case when written_by is null or written_by::xid = checkpoint.xmin then advanced end, '{}') || @gap::text::jsonb
   where slot = @slot and epoch = @epoch returning slot)
select count(*) from claim;

-- name: forgetDumpedAdvance
-- forgetDumpedAdvance clears that gap in a checkpoint from a dump, where its transaction ids are void. It has to precede
-- the first save, after which the row no longer shows its origin.
update walpost.checkpoint set advanced = null where slot = @slot and advanced is not null and written_by::xid is distinct from xmin;

-- name: readPublishedBefore
-- readPublishedBefore returns published_before, or an empty string if it is null or came from a dump.
select coalesce(case when age(xmin) <= age(published_before::xid) then published_before::text end, '') from walpost.checkpoint where slot = @slot;

-- name: readKafkaInUse
-- readKafkaInUse returns the Kafka cluster of a checkpoint that was saved after the slot's current reader connected.
select c.kafka_cluster from walpost.checkpoint c
  join pg_replication_slots s on s.slot_name = c.slot
  join pg_stat_activity a on a.pid = s.active_pid
 where c.slot = @slot and (to_jsonb(c) ->> 'saved_at')::timestamptz > a.backend_start;

-- name: readLateness
-- readLateness returns a row if the slot's reader has had an event waiting for five minutes, or has been connected that
-- long without a save. A relay saves periodically while events wait. Other roles may not see backend_start.
select c.updated_at as since, coalesce(saved > a.backend_start, true) as began
  from walpost.checkpoint c join pg_replication_slots s on s.slot_name = c.slot
  join pg_stat_activity a on a.pid = s.active_pid,
       lateral (select (to_jsonb(c) ->> 'saved_at')::timestamptz as saved) last
 where c.slot = @slot and c.updated_at < now() - interval '5 minutes'
   and (saved > greatest(a.backend_start, now() - interval '3 minutes') or saved < a.backend_start and a.backend_start < now() - interval '5 minutes');
