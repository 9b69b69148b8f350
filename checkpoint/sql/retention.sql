-- name: saveLedger
-- saveLedger replaces some lines of a table's ledger with their new totals.
insert into walpost.cleaned (source_table, slice, events, id_sum, id_xor, counted, oldest, newest)
select @table, coalesce(slice, '-infinity'), events, id_sum, id_xor, counted, oldest, newest
  from (select unnest(@slice::timestamptz[]) as slice, unnest(@events::bigint[]) as events, unnest(@id_sum::bigint[]) as id_sum,
               unnest(@id_xor::bigint[]) as id_xor, unnest(@counted::bigint[]) as counted, unnest(@oldest::timestamptz[]) as oldest,
               unnest(@newest::timestamptz[]) as newest) given
on conflict (source_table, slice) do update set events = excluded.events, id_sum = excluded.id_sum, id_xor = excluded.id_xor,
       counted = excluded.counted, oldest = excluded.oldest, newest = excluded.newest, last_at = now();

-- name: addDroppedPartition
-- addDroppedPartition adds a partition to the ledger, and removes those that no checkpoint or open gap lists.
update walpost.cleaned set dropped = @partition::text::regclass::oid::bigint || array(
         select unnest(dropped)
         intersect
         select (jsonb_array_elements(parts) ->> 'OID')::bigint
           from (select parts from walpost.checkpoint union all select parts from walpost.gap where closed_at is null) lists
          order by 1 desc)
 where source_table = @table and slice = '-infinity';

-- name: readLedger
-- readLedger returns the lines that overlap a period. A null bound is no bound.
select source_table as table, nullif(slice, '-infinity') as hour, events, id_sum as sum, id_xor as xor, counted, oldest, newest
  from walpost.cleaned
 where (@from::timestamptz is null or newest >= @from) and (@to::timestamptz is null or oldest < @to) order by source_table, slice;

-- name: listTablesOfOthers
-- listTablesOfOthers returns the outbox tables that only other slots publish, except @tables.
select t.name from walpost.checkpoint c, {{stored.Tables(c.tables)}} t where t.name <> all (@tables) group by 1 having bool_and(c.slot <> @slot);

-- name: lockHolds
-- lockHolds waits for the deletions in progress, which read walpost.hold.
lock table walpost.hold in access exclusive mode;

-- name: insertHold
-- insertHold adds a legal hold, and returns its number.
insert into walpost.hold (id, tenant_id, aggregate_type, aggregate_id, until, reason, held_by)
select coalesce(max(id), 0) + 1, nullif(@tenant, ''), nullif(@aggregate_type, ''), nullif(@aggregate, ''), @until::timestamptz, @reason, @by
  from walpost.hold returning id;

-- name: listHolds
-- listHolds returns the legal holds that have not expired.
select id, coalesce(tenant_id, '') as tenant, coalesce(aggregate_type, '') as aggregate_type, coalesce(aggregate_id, '') as aggregate,
       until as expires, reason, held_by as by, held_at as since
  from walpost.hold where until is null or until > now() order by id;

-- name: deleteHold
-- deleteHold removes a legal hold.
delete from walpost.hold where id = @id;

-- name: listPublishers
-- listPublishers returns the checkpoints that decide which rows cleanup may delete, that of @slot first.
--
-- No row is kept for a relay without a slot, with two exceptions: it has yet to finish a snapshot, or it publishes to another
-- Kafka cluster and no operator has dropped its slot. While a relay checks whether its slot was advanced, only what it had
-- published before counts.
select c.slot, coalesce(case when age(c.xmin) <= age(known.before::xid) then known.before::text end, '') as published_before, c.publication,
       known.last_transactions, array(select t.oid from {{stored.Tables(c.tables)}} t where t.oid is not null) as oids,
       c.slot = @slot or c.snapshot = 'begun' and c.tables = '{}' as of_all_tables, c.lsn > '0/0' as began, c.snapshot, c.in_doubt, no_slot,
       no_slot and c.snapshot <> 'begun'
         and (c.publication = '' or c.kafka_cluster is not distinct from (select kafka_cluster from walpost.checkpoint where slot = @slot)) as gone
  from walpost.checkpoint c,
       lateral (select c.slot <> @slot and not exists (select from pg_replication_slots s where s.slot_name = c.slot) as no_slot,
                       case when c.written_by::xid = c.xmin then c.advanced end as advance) facts,
       lateral (select c.published_before as before, c.last_transactions where advance is null
                union all
                select nullif(advance ->> 'PublishedBefore', '')::xid8, advance -> 'last_transactions' where advance is not null) known
 order by c.slot <> @slot, c.slot;

-- name: listGapsOfTable
-- listGapsOfTable returns the open gaps of all slots that list a table, or list none.
select id, slot, coalesce(published_before::text, '') as published_before, last_transactions,
       only_partition as of_partition, case when only_partition then tables end as entries
  from walpost.gap g
 where closed_at is null and (tables = '{}' or exists (select from {{stored.Tables(g.tables)}} t where t.oid::text = @oid or t.name = @table))
 order by id;

-- name: countAsForeignDeletions
-- countAsForeignDeletions makes rows that cleanup deletes count, for one slot and its open gaps, as deleted by another program.
-- deletes keeps that doubt after a reset of the statistics.
with relay as (
  update walpost.checkpoint set deleted = coalesce(deleted, 0) - @rows, counted_tables = null, deletes = true, deletion_counted = true,
         written_by = case when written_by::xid = checkpoint.xmin then pg_current_xact_id() else written_by end
   where slot = @slot)
update walpost.gap set deleted = coalesce(deleted, 0) - @rows, counted_tables = null, deletes = true where slot = @slot and closed_at is null;

-- name: findSlowestReader
-- findSlowestReader returns the logical slot of another tool that lags the most.
select slot_name from pg_replication_slots s
 where slot_type = 'logical' and database = current_database() and not temporary and slot_name <> @slot and wal_status is distinct from 'lost'
   and not exists (select from walpost.checkpoint c where c.slot = s.slot_name and c.tables <> '{}')
 order by coalesce(confirmed_flush_lsn, '0/0'), slot_name limit 1;

-- name: advanceReaders
-- advanceReaders lets next_before take effect once all other tools have confirmed next_lsn, and then takes a new pair. It starts
-- again if the row came from another server, which shows in a row that is older than its next_before or a next_lsn in the future.
with slowest as (
  select coalesce(min(coalesce(confirmed_flush_lsn, '0/0')), 'FFFFFFFF/FFFFFFFF') as lsn from pg_replication_slots s
   where slot_type = 'logical' and database = current_database() and not temporary and slot_name <> @slot and wal_status is distinct from 'lost'
     and not exists (select from walpost.checkpoint c where c.slot = s.slot_name and c.tables <> '{}'))
insert into walpost.readers as r (slot, next_before, next_lsn)
select @slot, pg_snapshot_xmin(pg_current_snapshot()), pg_current_wal_insert_lsn() from slowest
on conflict (slot) do update set (confirmed_before, next_before, next_lsn) = (
  select case when copied then null when confirmed then r.next_before else r.confirmed_before end,
         case when copied or confirmed then excluded.next_before else r.next_before end,
         case when copied or confirmed then excluded.next_lsn else r.next_lsn end
    from (select age(r.xmin) > age(r.next_before::xid) or r.next_lsn > excluded.next_lsn as copied, r.next_lsn <= lsn as confirmed from slowest) pair)
returning coalesce(confirmed_before::text, '');
