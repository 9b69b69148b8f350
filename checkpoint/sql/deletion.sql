-- name: countDeletions
-- countDeletions reads PostgreSQL's count of rows deleted from the checkpoint's tables and the given ones, with everything that
-- decides whether the count is complete. It is one statement, so that all parts describe one moment. It locks no outbox table.
with recursive outbox (relid) as (
  select t.oid from walpost.checkpoint, {{stored.Tables(tables)}} t where slot = @slot union select unnest(@tables::bigint[])::oid),
tree (root, relid) as (select relid, relid from outbox union select root, i.inhrelid from pg_inherits i join tree on i.inhparent = tree.relid),
counts as (select root, relid, pg_stat_get_tuples_deleted(relid) as deleted from tree),
total as (select coalesce(sum(deleted), 0)::bigint as rows from (select distinct on (relid) deleted from counts) once),
ledger (source_table, counted, last_at) as (
  {{if ledger}}select source_table, counted, last_at from walpost.cleaned
   where source_table in (select t.name from walpost.checkpoint, {{stored.Tables(tables)}} t where slot = @slot){{else}}select '', 0, now() where false{{end}}),
-- The ledger survives a reset of the statistics. since_reset is the most that cleanup can have contributed to the current count.
cleanup as (
  select coalesce(sum(counted), 0)::bigint as cleaned, coalesce(max(last_at) > now() - interval '10.5 seconds', false) as lately,
         coalesce(sum(counted) filter (where counted > 0 and last_at >= coalesce((select stats_reset from pg_stat_archiver a), '-infinity')), 0) as since_reset
    from ledger),
stats (period) as (select {{stored.StatsPeriod({{if wal_file}}pg_walfile_name(pg_current_wal_insert_lsn()){{else}}null::text{{end}})}}),
-- Without pg_read_all_stats, the type and the state of other roles' sessions are null.
others as (
  select pid, state, state_change, query_start from pg_stat_activity
   where datname = current_database() and usesysid is not null and coalesce(backend_type, 'client backend') = 'client backend'
     and application_name not like 'walpost/%')
select total.rows, cleaned, lately, period as in,
       total.rows > least(cleaned, since_reset) or exists (
         select from walpost.checkpoint where slot = @slot and (deletion_counted
             or {{stored.StatsPeriodContinues(period, counted_in)}} and total.rows - cleaned > deleted)) as by_others,
       (select coalesce(sum(deleted), 0) from (select distinct relid, deleted from counts) once
         where not exists (select from pg_partitioned_table where partdefid = relid)) > least(cleaned, since_reset) as outside_default,
       (select coalesce(jsonb_object_agg(root::text, jsonb_build_object('Rows', deleted - coalesce(own, 0), 'Cleaned', coalesce(own, 0))), '{}')
          from (select root, sum(deleted) as deleted from counts group by root having sum(deleted) > 0) by_root
          left join (select source_table, sum(counted) as own from ledger group by source_table) by_name
            on source_table = (select format('%s.%I', relnamespace::regnamespace, relname) from pg_class where oid = root)) as by_table,
       exists (select from outbox where relid <> 0 and not exists (select from pg_class where oid = relid)) as table_dropped,
       ({{if wal}}pg_current_wal_insert_lsn(){{else}}'FFFFFFFF/FFFFFFFF'::pg_lsn{{end}})::text as at,
       not exists (select from others where state is distinct from 'idle' or state_change > now() - interval '10.5 seconds') as all,
       array(select pid || ' ' || virtualtransaction from pg_locks join others using (pid) where locktype = 'virtualxid'
             union all select pid || ' ' || query_start from others where state = 'active') as busy,
       {{stored.Partitions(select relid from outbox)}}::text as parts,
       array(select virtualtransaction from pg_locks join pg_stat_activity using (pid)
              where locktype = 'virtualxid' and pid <> pg_backend_pid() and datid = (select oid from pg_database where datname = current_database())
             union all select 'prepared' from pg_prepared_xacts where database = current_database()) as running,
       current_setting('server_version_num')::int < 150000 as delayed
  from total, cleanup, stats;

-- name: countDeletedRows
-- countDeletedRows reads PostgreSQL's count for a table and its partitions. It needs none of walpost's tables.
with recursive tree (relid) as (select @table::bigint::oid union all select inhrelid from pg_inherits join tree on inhparent = relid)
select coalesce(sum(pg_stat_get_tuples_deleted(relid)), 0)::bigint from tree;

-- name: beginCounting
-- beginCounting stores the period of the statistics in a checkpoint that beginCheckpoint has not written. Without it, the first
-- count could not rule out a reset.
update walpost.checkpoint set counted_in = {{stored.StatsPeriod({{if wal_file}}pg_walfile_name(pg_current_wal_insert_lsn()){{else}}null::text{{end}})}},
       {{KeepOrigin()}}
 where slot = @slot and counted_in = '' and lsn = '0/0' and published_before is null;

-- name: saveDeletions
-- saveDeletions stores a count, its tables, the partitions and the last published rows, if any of them has changed. A new period of the
-- statistics may hide deletions, so it sets deletes. As in save, a count from another timeline than the mark's is ignored.
update walpost.checkpoint set deleted = @rows, counted_in = @period,
       deletes = deletes or not {{stored.StatsPeriodContinues(@period::text, counted_in)}} or @rows > coalesce(deleted, 0),
       last_rows = last_rows || @newest::text::jsonb, counted_tables = @counted::bigint[],
       parts = @parts::jsonb, dropped = dropped or {{stored.PartitionsExcept(parts, @parts::jsonb)}} is not null,
       {{KeepOrigin()}}
 where slot = @slot and epoch = @epoch
   {{if wal_file}}and ('x' || left(pg_walfile_name(pg_current_wal_insert_lsn()), 8))::bit(32)::integer = timeline{{end}}
   and ((deleted, counted_in, parts, counted_tables) is distinct from (@rows, @period, @parts::jsonb, @counted::bigint[]) or @newest::text <> '{}');

-- name: addPartitions
-- addPartitions appends the partitions that the checkpoint lacks.
update walpost.checkpoint set parts = parts || {{stored.PartitionsExcept(@parts::jsonb, parts)}},
       {{KeepOrigin()}}
 where slot = @slot and epoch = @epoch and {{stored.PartitionsExcept(@parts::jsonb, parts)}} is not null;

-- name: markGapsWithDeletions
-- markGapsWithDeletions records in the open gaps that rows are being deleted. A crash resets the server's count, and the doubt
-- has to survive that (I9).
update walpost.gap set deletes = true where slot = @slot and closed_at is null and not deletes;

-- name: markForeignDeletion
-- markForeignDeletion records that a deletion by others was counted. The column deletes cannot show that, because a reset of
-- the statistics sets it too.
update walpost.checkpoint set deletion_counted = true, {{KeepOrigin()}}
 where slot = @slot and epoch = @epoch and not deletion_counted;

-- name: readDeletionEvidence
-- readDeletionEvidence returns the checkpoint's count.
select deleted, counted_in, deletes, counted_tables from walpost.checkpoint where slot = @slot;

-- name: listGonePartitions
-- listGonePartitions returns the partitions of each open gap that were dropped, detached or given a new file. If a parent is
-- among them, its children are left out. A gap that does not know its partitions gets a row without a name.
with present as materialized (
  select {{stored.Partitions(select t.oid from walpost.checkpoint join {{stored.Tables(tables)}} t on slot = @slot union select unnest(@tables::bigint[])::oid)}} as parts),
gone as materialized (
  select g.id, p, g.published_before from present, walpost.gap g, jsonb_array_elements({{stored.PartitionsExcept(g.parts, present.parts)}}) p
   where slot = @slot and closed_at is null)
select id as gap, coalesce(c.oid::regclass::text, p ->> 'Name') as name, p ->> 'Parent' as parent,
       p ? 'OID' and p -> 'OID' in (select jsonb_array_elements(parts) -> 'OID' from present) as emptied, c.oid is not null as exists,
       {{if ledger}}p ? 'OID' and (p ->> 'OID')::bigint in (select unnest(dropped) from walpost.cleaned where dropped <> '{}'){{else}}false{{end}} as cleaned,
       coalesce(published_before::text, '') as published_before, coalesce(pg_partition_root(c.oid)::text, '') as root
  from gone left join pg_class c on c.oid = (p ->> 'OID')::oid
 where (id, p -> 'Parent') not in (select other.id, other.p -> 'Name' from gone other)
union all
select id, '', '', false, false, false, '', '' from present, walpost.gap g
 where slot = @slot and closed_at is null and g.parts is null and present.parts <> '[]'
 order by 1, 2;

-- name: partitionHasOlderRow
-- partitionHasOlderRow reports whether a partition has a row from before a transaction. It reads through the root, because the
-- role may have no privilege on the partition itself.
select exists (select from {{table}} where tableoid = @partition::text::regclass and not {{pg.WrittenSince(@xid::text::xid8)}});

-- name: listRewrittenTables
-- listRewrittenTables returns the unpartitioned tables that may have been truncated since a transaction, or ever if @xid is empty.
select c.oid::regclass::text from {{stored.Tables(@tables::text[])}} t, pg_class c
 where c.oid = t.oid and c.relkind = 'r' and not c.relispartition and not {{pg.NeverTruncated(c.oid)}}
   and (@xid::text = '' or {{pg.WrittenSince(nullif(@xid::text, '')::xid8)}});

-- name: tableHasOlderRow
-- tableHasOlderRow reports whether a table has a row from before a transaction.
select exists (select from {{table}} where not {{pg.WrittenSince(@xid::text::xid8)}});
