-- A cursor from a dump is older than the transaction ids that it stores, and these statements treat its snapshot as unknown.

-- name: readCursor
-- readCursor returns one cursor.
select outbox, owner, {{Leased()}} as held, case when isfinite(lease_until) then lease_until end as lease, cardinality(window_end) as windows, epoch,
       case when age(c.xmin) <= age(pg_snapshot_xmin(done_snapshot)::xid) then done_snapshot::text else '' end as published
  from walpost.poll_cursor c where source = @source;

-- name: listCursors
-- listCursors returns the names of all cursors.
select source from walpost.poll_cursor;

-- name: listCursorCheckpoints
-- listCursorCheckpoints returns the names of the cursors that have a checkpoint.
select slot from walpost.checkpoint where {{stored.IsCursor(slot)}};

-- name: listIdleCursors
-- listIdleCursors returns the names of the cursors that have had no valid lease for a minute.
select source from walpost.poll_cursor
 where not (lease_until > now() - interval '1 minute' and lease_until <= clock_timestamp() + interval '20 seconds');

-- name: listCursorsOfTable
-- listCursorsOfTable returns the progress of each cursor of a table.
select source, epoch > 0 as used, mark_column,
       case when age(c.xmin) <= age(pg_snapshot_xmin(done_snapshot)::xid) then pg_snapshot_xmin(done_snapshot)::text else '' end as published_before
  from walpost.poll_cursor c where outbox = @table order by source;

-- name: findUnfinishedShare
-- findUnfinishedShare returns a share of @cursor from another number of shares than that of @share, with open events or gaps.
select coalesce(min(slot), '') from (
  select slot from walpost.quarantine where state in ('refused', 'behind', 'topic') union select slot from walpost.gap where closed_at is null) c
 where {{stored.ShareCursor(slot)}} = @cursor and not {{stored.SameRelay(slot, @share::text)}};

-- name: saveHeartbeat
-- saveHeartbeat stores an instance's heartbeat, deletes the rows of instances that have been silent for an hour, and returns the
-- instance's view of the others. Every instance runs it periodically, so it takes one round trip.
with expired as (delete from walpost.poll_worker where source = @source and instance <> @instance and seen_at < now() - interval '1 hour'),
self as (
  insert into walpost.poll_worker (source, instance, host, topic, excluded, troubles) values (@source, @instance, @host, @topic, @excluded::boolean, @troubles)
  on conflict (source, instance) do update set seen_at = now(), excluded = @excluded::boolean, troubles = @troubles returning since),
others as (
  select w.instance, w.host, w.topic, (w.since, w.instance) < (self.since, @instance) as older from walpost.poll_worker w, self
   where w.source = @source and w.instance <> @instance and not w.excluded and abs(extract(epoch from now() - w.seen_at)) < @silence_seconds::integer)
select count(*) + 1 as count, count(*) filter (where older) as place,
       array(select coalesce((select owner from walpost.poll_cursor where source = name and {{Leased()}}), '')
               from unnest(@shares::text[]) with ordinality s (name, place) order by place) as owners,
       (select array[instance, host, topic] from others where topic <> @topic and (older or @excluded::boolean) order by instance limit 1) as rival
  from others where topic = @topic;

-- name: readWorker
-- readWorker returns an instance's host and last reported troubles.
select instance, host, troubles from walpost.poll_worker where instance = @instance;

-- name: deleteWorker
-- deleteWorker removes an instance.
delete from walpost.poll_worker where source = @source and instance = @instance;

-- name: noteRecreatedCursor
-- noteRecreatedCursor completes a WITH statement that inserts a polling cursor under the name "made". If the checkpoint
-- shows an earlier cursor, it records a gap and moves the checkpoint to the new cursor's position. With marks there is no
-- gap, because the marks show what is published. After a dump it clears the publication's fingerprint, so that the
-- table's new OID opens no second gap.
anew as (
  select slot, lsn, (to_hex(made.position >> 32) || '/' || to_hex(made.position & 4294967295))::pg_lsn as begins, made.mark_column,
         array(select case when from_dump then {{stored.DumpedTable(t.name)}} else t.entry end from {{stored.Tables(checkpoint.tables)}} t
                where from_dump or exists (select from pg_class c where c.oid = t.oid) or {{stored.MarkHasTable(publication, t.oid)}}) as tables,
         case when not from_dump then published_before end as published_before, from_dump,
         coalesce('; a relay last ran at ' || to_char(saved_at at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'), '') as last
    from made join walpost.checkpoint on slot = made.source and checkpoint.system_identifier in ('', made.system_identifier),
         lateral (select coalesce(written_by::xid <> checkpoint.xmin, false) as from_dump) origin
   where lsn > '0/0' or published_before is not null),
noted as (
  insert into walpost.gap (slot, from_lsn, to_lsn, reason, description, tables, published_before)
  select slot, lsn, begins, 'slot_moved', 'the cursor was recreated, and skips the events that were pending for the old one' || last, tables, published_before
    from anew where mark_column = '')
update walpost.checkpoint set lsn = anew.begins, publication = case when anew.from_dump and anew.mark_column = '' then '' else publication end,
       {{KeepOrigin()}}
  from anew where checkpoint.slot = anew.slot and checkpoint.lsn > '0/0';
