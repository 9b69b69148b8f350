-- Statements about other slots and cursors of the same tables. The tables are given by their OIDs and names.

-- name: listPredecessors
-- listPredecessors returns the idle slots that published the tables last, the oldest position first. For each table, an idle
-- slot that exists is preferred to an active one, and that to a missing one. A slot that is active in another database, of
-- which this one is a clone, counts as idle.
with checkpoints as materialized (
  select slot, lsn, system_identifier, array(select t.oid::bigint from {{stored.Tables(c.tables)}} t) as oids,
         array(select t.name from {{stored.Tables(c.tables)}} t) as names
    from walpost.checkpoint c),
latest as (
  select distinct on (ours.name) c.slot, c.lsn, not coalesce(s.active, false) as idle
    from unnest(@oids::bigint[], @names::text[]) as ours (oid, name)
    join checkpoints c on ours.oid = any (c.oids) or ours.name = any (c.names)
    left join (select slot_name, active and database = current_database() as active from pg_replication_slots) s on s.slot_name = c.slot
   where c.slot <> @slot and c.lsn > '0/0' and @system_id in ('', c.system_identifier)
   order by ours.name, case when s.active then 1 when s.active is null then 2 else 0 end, c.lsn desc)
select slot from latest where idle group by slot, lsn order by lsn, slot;

-- name: copyCheckpoint
-- copyCheckpoint copies another slot's checkpoint, offsets and open gaps, unless @slot has a checkpoint. It copies whole rows,
-- which keeps the columns of a newer schema. Without producers, the deduplication scan compares contents. If the other slot
-- belongs to another database, this one is a clone, and its tables have other OIDs.
with copied as (
  insert into walpost.checkpoint
  select n.* from walpost.checkpoint c, jsonb_populate_record(c, jsonb_build_object(
           'slot', @slot::text, 'owner', '', 'epoch', 0, 'producers', array[]::text[], 'ahead', null, 'in_doubt', '',
           'written_by', case when c.written_by::xid = c.xmin then pg_current_xact_id() else c.written_by end) ||
           case when exists (select from pg_replication_slots where slot_name = @other and database <> current_database())
                then '{"tables": [], "publication": "", "parts": null}'::jsonb else '{}' end) n
   where c.slot = @other
  on conflict (slot) do nothing returning slot),
gaps as (
  insert into walpost.gap overriding system value
  select n.* from copied, walpost.gap g, jsonb_populate_record(g, jsonb_build_object(
           'slot', copied.slot, 'id', nextval(pg_get_serial_sequence('walpost.gap', 'id')))) n
   where g.slot = @other and (g.closed_at is null or g.reason = 'table_unknown'))
insert into walpost.checkpoint_offset
select n.* from copied, walpost.checkpoint_offset o, jsonb_populate_record(o, jsonb_build_object('slot', copied.slot)) n where o.slot = @other;

-- name: forgetCursorPositions
-- forgetCursorPositions precedes takeQuarantine. A cursor's positions are comparable neither with LSNs nor with another cursor's,
-- so they could reorder events, or make new rows count as handled. An event and its pieces change together.
with taken as (
  select slot from unnest(@others::text[]) o (slot)
   where ({{stored.IsCursor(o.slot)}} or {{stored.IsCursor(@slot::text)}}) and slot <> all (coalesce(@existing::text[], '{}'))),
pieces as (
  update walpost.quarantine_part p set commit_lsn = '0/0', ordinal = q.id from taken join walpost.quarantine q using (slot)
   where p.slot = q.slot and p.commit_lsn = q.commit_lsn and p.ordinal = q.ordinal and q.commit_lsn <> '0/0')
update walpost.quarantine q set commit_lsn = '0/0', ordinal = id from taken where q.slot = taken.slot and commit_lsn <> '0/0';

-- name: takeQuarantine
-- takeQuarantine moves the events and pieces of slots that no longer exist to @slot. Resolved events move too, because their rows
-- may still be in the outbox. A slot that exists keeps its events: its relay may only be stopped.
with taken as (select slot from unnest(@others::text[]) o (slot) where slot <> all (coalesce(@existing::text[], '{}'))),
pieces as (
  update walpost.quarantine_part p set slot = @slot from taken where p.slot = taken.slot and p.ordinal > 0
     and not exists (select from walpost.quarantine_part o where o.slot = @slot and o.commit_lsn = p.commit_lsn and o.ordinal = p.ordinal))
update walpost.quarantine q set slot = @slot from taken where q.slot = taken.slot
   and not exists (select from walpost.quarantine o where o.slot = @slot and o.commit_lsn = q.commit_lsn and o.ordinal = q.ordinal and o.digest = q.digest);

-- name: listNeighbours
-- listNeighbours returns the other relays that publish any of the tables to the same Kafka cluster. A missing slot counts as
-- dropped on purpose only if "slot drop" has cleared its fingerprint, since a failover loses slots too. Only an operator deletes a cursor.
select c.slot, coalesce(c.publication, '') = '' or {{stored.IsCursor(c.slot)}} as dropped,
       (select count(*) from walpost.quarantine q where q.slot = c.slot and q.state in ('refused', 'behind', 'topic')) as events
  from walpost.checkpoint c
 where not {{stored.SameRelay(c.slot, @slot::text)}}
   and exists (select from {{stored.Tables(c.tables)}} t where t.oid::bigint = any (@oids::bigint[]) or t.name = any (@names::text[]))
   and coalesce((select kafka_cluster from walpost.checkpoint where slot = @slot), '') in ('', c.kafka_cluster)
 order by c.lsn desc, c.slot;

-- name: listReadersOfTable
-- listReadersOfTable returns the neighbours of one table, and since when each reads it: a relay that finds a table new in its
-- configuration records a gap up to that position. The position is unknown for a cursor, and for a relay that reads a standby,
-- whose slot is not on this server. Such a relay counts as running if it has saved within the last hour.
select c.slot,
       c.slot = any (coalesce(@cursors::text[], '{}'))
         or (here or c.saved_at > now() - interval '1 hour') and {{stored.MarkHasTable(c.publication, @oid::bigint)}} as reads,
       coalesce((select max(coalesce(to_lsn, 'FFFFFFFF/FFFFFFFF')) from walpost.gap g, {{stored.Tables(g.tables)}} t
                  where here and g.slot = c.slot and g.reason = 'publication_changed' and not t.dumped and t.oid::bigint = @oid::bigint),
                'FFFFFFFF/FFFFFFFF')::text as since
  from walpost.checkpoint c,
       lateral (select exists (select from pg_replication_slots s
                                where s.slot_name = c.slot and s.database = current_database() and s.wal_status is distinct from 'lost')) server (here)
 where not {{stored.SameRelay(c.slot, @slot::text)}}
   and exists (select from {{stored.Tables(c.tables)}} t where t.oid::bigint = @oid::bigint or t.name = @name::text)
   and coalesce((select kafka_cluster from walpost.checkpoint where slot = @slot), '') in ('', c.kafka_cluster)
 order by reads desc, c.lsn desc, c.slot;

-- name: findRelayOfOtherKafka
-- findRelayOfOtherKafka returns a slot that publishes one of the tables of @slot to another Kafka cluster, or an empty string.
select coalesce(min(c.slot), '') from walpost.checkpoint c join walpost.checkpoint ours on ours.slot = @slot
 where c.slot <> @slot and c.kafka_cluster not in ('', ours.kafka_cluster)
   and exists (select from {{stored.Tables(c.tables)}} t join {{stored.Tables(ours.tables)}} o on t.oid = o.oid);

-- name: adoptLaterOffsets
-- adoptLaterOffsets prepares the deduplication scan for the relays that published the tables after this slot's last save: it
-- forgets the producers, so that contents are compared, and adds the partitions that only those relays wrote to.
with later as (
  select c.slot from walpost.checkpoint c join walpost.checkpoint ours on ours.slot = @slot
   where c.slot <> @slot and c.saved_at > ours.saved_at and c.lsn > '0/0' and c.kafka_cluster = ours.kafka_cluster
     and exists (select from {{stored.Tables(c.tables)}} t where t.oid::bigint = any (@oids::bigint[]) or t.name = any (@names::text[]))),
any_producer as (
  update walpost.checkpoint set producers = '{}', {{KeepOrigin()}}
   where slot = @slot and exists (select from later))
insert into walpost.checkpoint_offset (slot, topic, partition, log_offset, older_offset, newer_offset, first_offset)
select @slot, topic, partition, first, first, first, first
  from (select topic, partition, min(coalesce(first_offset, older_offset, log_offset)) as first
          from walpost.checkpoint_offset join later using (slot) group by topic, partition) theirs
on conflict do nothing;

-- name: findSuccessor
-- findSuccessor returns the slot that continued from a position of @slot: it has backfilled a slot_missing gap that begins at or
-- before that position, and has no later gap that is open or was given up.
select c.slot, c.lsn::text from walpost.checkpoint c join walpost.checkpoint ours on ours.slot = @slot
 where c.slot <> @slot and c.in_doubt = '' and c.system_identifier = ours.system_identifier and c.installation = ours.installation
   and c.kafka_cluster = ours.kafka_cluster and c.kafka_cluster <> '' and (c.topic[1] = ours.topic[1]) is not false
   and exists (select from {{stored.Tables(c.tables)}} t join {{stored.Tables(ours.tables)}} o on t.oid = o.oid)
   and exists (select from walpost.gap g
                where g.slot = c.slot and g.reason = 'slot_missing' and g.from_lsn <= @from::pg_lsn and {{Filled()}})
   and not exists (select from walpost.gap g
                    where g.slot = c.slot and (g.to_lsn is null or g.to_lsn > @from::pg_lsn) and ({{Filled()}}) is not true)
 order by c.lsn desc limit 1;
