-- name: noteGap
-- noteGap updates the open gap for which Gap.Same holds, or else inserts one. It is one statement, so that a new gap copies
-- one consistent state of the checkpoint.
with updated as (
  -- The gap of a moved slot never shrinks, because a relay can finish its comparison after another has recorded a later move.
  -- The gap of a slot that is missing or lost has no end until the next slot gives it one.
  -- The stream may skip to the end of a publication's gap, so lengthening must not move that end beyond the gap's backfill.
  update walpost.gap set
         to_lsn = case when reason = 'slot_moved' and to_lsn > @to::pg_lsn then to_lsn
                       when reason = 'publication_changed' and @lengthened and backfill_events is not null then to_lsn
                       when @to::pg_lsn <> '0/0' then @to::pg_lsn
                       when reason not in ('slot_missing', 'slot_lost') then to_lsn end,
         description = case when @lengthened and only_tables then description else @detail end,
         kafka_before = nullif(@kafka_before, ''), kafka_after = nullif(@kafka_after, ''),
         -- Lengthening adds only the transactions for which a backfill has waited. Another change needs another backfill.
         ({{BackfillColumns()}}) = (select {{BackfillColumns()}} where (
           reason = 'another_kafka' and (kafka_before, kafka_after) is distinct from (nullif(@kafka_before, ''), nullif(@kafka_after, ''))
           or reason = 'publication_changed' and not @lengthened and @to::pg_lsn > to_lsn and backfill_events is not null) is not true),
         tables = tables || array(select t.entry from {{stored.Tables(@tables::text[])}} t where t.replaced and t.entry <> all (tables))
   where slot = @slot and closed_at is null and from_lsn = @from::pg_lsn and reason = @reason
     and (reason <> 'publication_changed' or (published_before is null) = (@published_before = '')
          and (@lengthened or @only = only_tables and @partition = only_partition
                              and (@published_before <> '' and not @only or tables @> @tables::text[])))
  returning id),
evidence as (
  -- For a moved slot, the evidence of deletions comes from the column advanced. After a dump, only the partitions' names are valid.
  select kept.last_transactions, kept.last_rows, kept.counted_tables, kept.deleted, kept.counted_in, c.deletes, c.dropped,
         case when from_dump and kept.parts is not null then {{stored.PartitionNames(kept.parts)}} else kept.parts end as parts,
         case when not from_dump and age(c.xmin) <= age(c.published_before::xid) then c.published_before end as published_before,
         -- If Kafka has lost records, every table counts that was ever an outbox. Otherwise a table counts if it exists or was in
         -- the publication at the last check. After a dump, its OID shows neither.
         array(select case when from_dump then {{stored.DumpedTable(t.name)}} else t.entry end from {{stored.Tables(c.tables)}} t
                where not @only and t.entry <> all (@tables::text[])
                  and (@reason in ('kafka_lost', 'another_kafka') or from_dump or exists (select from pg_class where pg_class.oid = t.oid)
                       or {{stored.MarkHasTable(c.publication, t.oid)}})) as tables
    from walpost.checkpoint c,
         lateral (select coalesce(c.written_by::xid <> c.xmin, false) as from_dump) origin,
         jsonb_populate_record(c, case when @reason = 'slot_moved' and not from_dump then c.advanced end) kept
   where c.slot = @slot)
insert into walpost.gap (slot, from_lsn, to_lsn, reason, description, kafka_before, kafka_after, only_tables, only_partition, new_tables, manual, requested_at,
                         published_before, last_transactions, last_rows, counted_tables, deleted, counted_in, deletes, parts, dropped, tables, offsets)
select @slot, @from::pg_lsn, nullif(@to::pg_lsn, '0/0'), @reason, @detail, nullif(@kafka_before, ''), nullif(@kafka_after, ''),
       @only and @reason = 'publication_changed', @partition, @new_tables::boolean, @manual::boolean, case when @new_tables::boolean then now() end,
       -- The older of the two ids makes a backfill include rows that the stream would bring too, so that an aggregate's older
       -- events are published before those of the gap.
       case when @published_before <> '' then least(nullif(@published_before, '')::xid8, e.published_before) end,
       coalesce(e.last_transactions, '{}'), coalesce(e.last_rows, '{}'), e.counted_tables, e.deleted, coalesce(e.counted_in, ''), coalesce(e.deletes, false),
       case when @partition then {{stored.Partitions(select t.oid from {{stored.Tables(@tables::text[])}} t where t.entry <> (@tables::text[])[1])}}
            when @only then {{stored.Partitions(select t.oid from {{stored.Tables(@tables::text[])}} t)}} else e.parts end,
       coalesce(e.dropped, false), @tables::text[] || coalesce(e.tables, '{}'),
       -- addLostPartitions supplies the offsets of a kafka_lost gap.
       coalesce(nullif(@offsets, '')::jsonb, (
         select jsonb_agg(jsonb_build_object('Topic', topic, 'Number', partition, 'Offset', coalesce(older_offset, log_offset)))
           from walpost.checkpoint_offset where slot = @slot and @reason <> 'kafka_lost'))
  from (select) one left join evidence e on true
 where not @lengthened and not exists (select from updated)
   -- An unconfigured table gets one gap only, even if that is closed: an operator may have decided that it is no outbox.
   and not exists (select from walpost.gap g, {{stored.Tables(g.tables)}} t, {{stored.Tables(@tables::text[])}} given
                    where g.slot = @slot and g.reason = @reason and g.reason = 'table_unknown' and t.name = given.name);

-- name: addLostPartitions
-- addLostPartitions adds partitions to the open kafka_lost gap, and lowers their offsets to where their remaining records
-- begin. It withdraws the request of a running backfill, which does not know of them and must not close the gap.
with lost as (select unnest(@topics::text[]) as topic, unnest(@partitions::integer[]) as partition, unnest(@offsets::bigint[]) as log_offset),
listed as (
  update walpost.gap set requested_at = null, ({{BackfillColumns()}}) = (select {{BackfillColumns()}} where false),
         offsets = coalesce(offsets, '[]') || (select jsonb_agg(jsonb_build_object('Topic', topic, 'Number', partition, 'Offset', log_offset)) from lost)
   where slot = @slot and closed_at is null and reason = 'kafka_lost')
update walpost.checkpoint_offset o set log_offset = least(o.log_offset, l.log_offset), older_offset = least(o.older_offset, l.log_offset),
       newer_offset = least(o.newer_offset, l.log_offset), first_offset = least(o.first_offset, l.log_offset)
  from lost l where o.slot = @slot and o.topic = l.topic and o.partition = l.partition;

-- name: insertClosedGap
-- insertClosedGap records a range of events that an operator gives up.
insert into walpost.gap (slot, from_lsn, to_lsn, reason, description, published_before, tables, closed_at, closed_by, closed_as, closed_note)
select @slot, @from::pg_lsn, @to::pg_lsn, @reason, @detail, published_before, coalesce(tables, '{}'), now(), session_user, 'given_up', @because
  from (select) one left join walpost.checkpoint on slot = @slot;

-- name: closeGap
-- closeGap closes one open gap. If it is the last one, and reported a deletion that voided the operator's declaration, the
-- checkpoint forgets that deletion. Otherwise one erased row would void the declaration for ever.
with renewed as (
  update walpost.checkpoint set deletion_counted = false, {{KeepOrigin()}}
   where slot = @slot and (select bool_and(id = @id and backfill_outcome is not distinct from 'declaration_void') from walpost.gap where slot = @slot and closed_at is null))
update walpost.gap set closed_at = now(), closed_by = session_user, closed_as = @as, closed_note = @note where slot = @slot and id = @id and closed_at is null;

-- name: requestBackfill
-- requestBackfill stores an operator's request for those of some gaps that the relay's tables can fill.
update walpost.gap set requested_at = now(), asked = true, ({{BackfillColumns()}}) = (select {{BackfillColumns()}} where false),
       wanted_all = @all::boolean or wanted_all and @from::timestamptz is null,
       wanted_from = case when not @all::boolean then coalesce(@from::timestamptz, wanted_from) end
 where slot = @slot and id = any (@ids::bigint[]) and closed_at is null and reason <> 'old_primary' and (reason <> 'table_unknown' or to_lsn is not null);

-- name: requestAutomaticBackfill
-- requestAutomaticBackfill stores the relay's own request.
update walpost.gap set requested_at = now() where slot = @slot and closed_at is null and id = any (@ids::bigint[]);

-- name: saveBackfillProgress
-- saveBackfillProgress stores the number of rows read in every requested gap.
update walpost.gap set rows_read = @rows where slot = @slot and closed_at is null and requested_at is not null;

-- name: failBackfill
-- failBackfill withdraws the request and stores why. A failed backfill is not repeated automatically, because the stream
-- waits for each attempt. An unproven gap has no request, and must still have the backfill with which it was read.
-- If the backfill has published, a publication's gap ends where the backfill did, as a closed one does.
update walpost.gap g set requested_at = null, backfill_at = clock_timestamp(), ({{BackfillColumns()}}) = (
         select {{BackfillColumns()}} from jsonb_populate_record(null::walpost.gap, @backfill::text::jsonb)),
       to_lsn = case when reason = 'publication_changed' and @published::boolean then read.up_to::pg_lsn else to_lsn end
  from unnest(@ids::bigint[], @unproven::timestamptz[], @ends::text[]) as read (id, unproven, up_to)
 where slot = @slot and g.id = read.id and closed_at is null
   and case when unproven is null then requested_at is not null else requested_at is null and unproven_to is not null and backfill_at = unproven end;

-- name: splitGap
-- splitGap records a gap for some tables of a gap that covers all, with the same range and evidence. Its reason is the only
-- one that can be limited to tables. It also succeeds if that gap is open already.
with whole as (
  select * from walpost.gap where slot = @slot and id = @id and closed_at is null and published_before is not null and not only_tables),
part as (
  insert into walpost.gap (slot, from_lsn, to_lsn, reason, description, noted_at, published_before, only_tables, new_tables, manual, asked, wanted_all, wanted_from,
                           last_transactions, last_rows, counted_tables, deleted, counted_in, deletes, parts, dropped, tables, offsets, backfill_at, {{BackfillColumns()}})
  select slot, from_lsn, to_lsn, 'publication_changed', @detail, noted_at, published_before, true, new_tables, manual, asked, wanted_all, wanted_from,
         last_transactions, last_rows, counted_tables, deleted, counted_in, deletes, parts, dropped, @tables::text[], offsets, clock_timestamp(), failed.*
    from whole, (select {{BackfillColumns()}} from jsonb_populate_record(null::walpost.gap, @backfill::text::jsonb)) failed
   where not exists (select from walpost.gap g where g.slot = @slot and g.closed_at is null and g.id <> @id
                        and g.published_before = whole.published_before and g.tables = @tables::text[]))
select exists (select from whole);

-- name: closeBackfilledGaps
-- closeBackfilledGaps closes the gaps of a finished backfill. A gap stays open if it has grown since the backfill read it: by
-- another lost partition, or because its slot was lost again. The original of a gap that was inherited from a dropped slot
-- is closed in the same statement, or it would keep cleanup from its rows for ever. An unproven gap has no request, and must
-- be as it was read.
with closed as (
  update walpost.gap g set closed_at = now(), closed_by = session_user, closed_as = @as, closed_note = @note, to_lsn = @end::pg_lsn,
         backfill_at = case when @as = 'confirmed' then backfill_at else clock_timestamp() end,
         ({{BackfillColumns()}}) = (select {{BackfillColumns()}} from jsonb_populate_record(g, @backfill::text::jsonb))
    from unnest(@ids::bigint[], @losses::integer[], @unproven::timestamptz[]) as read (id, losses, unproven)
   where slot = @slot and closed_at is null and g.id = read.id
     and case when unproven is null then requested_at is not null
              else requested_at is null and unproven_to is not null and backfill_at = unproven and (reason = 'publication_changed' or to_lsn <= @end::pg_lsn) end
     and (reason <> 'kafka_lost' or jsonb_array_length(coalesce(offsets, '[]')) = read.losses)
     and (reason not in ('slot_missing', 'slot_lost') or coalesce(to_lsn <= @end::pg_lsn, @end::pg_lsn = '0/0'))
  returning g.id, g.noted_at, g.from_lsn, g.reason),
originals as (
  update walpost.gap g set closed_at = now(), closed_by = session_user, closed_as = 'other_slot', closed_note = 'filled by slot ' || @slot
    from closed, walpost.checkpoint c
   where g.slot <> @slot and g.closed_at is null and (g.noted_at, g.from_lsn, g.reason) = (closed.noted_at, closed.from_lsn, closed.reason)
     and c.slot = g.slot and c.publication = '')
select id from closed order by id;

-- name: listOpenGaps
-- listOpenGaps returns the open gaps, with what the catalog shows of their tables in the same snapshot.
select id, slot, from_lsn::text as from, coalesce(to_lsn, '0/0')::text as to, reason, description as detail, coalesce(published_before::text, '') as published_before,
       noted_at, requested_at is not null as requested, tables as entries, rows_read as read, deleted, counted_in, deletes, dropped as partitions_dropped,
       coalesce(kafka_before, '') as kafka_before, coalesce(kafka_after, '') as kafka_after, last_transactions, last_rows, counted_tables,
       only_tables as only, only_partition as of_partition, new_tables, manual, asked, wanted_all, wanted_from, backfill_at,
       backfill_outcome, backfill_events, backfill_rows, backfill_from, backfill_error, coalesce(unproven_to, '0/0')::text as unproven_to,
       -- The partitions that were first written after the gap was recorded count too: a backfill may repeat all their records.
       coalesce(g.offsets, '[]') || coalesce((
         select jsonb_agg(jsonb_build_object('Topic', topic, 'Number', partition, 'Offset', coalesce(first_offset, older_offset, log_offset)))
           from walpost.checkpoint_offset o
          where o.slot = g.slot and g.reason <> 'kafka_lost'
            and not coalesce(g.offsets, '[]') @> jsonb_build_array(jsonb_build_object('Topic', topic, 'Number', partition))), '[]') as offset_list,
       reason <> 'table_unknown' and exists (select from {{stored.Tables(g.tables)}} t where t.dumped) as copied,
       array(select t.name from {{stored.Tables(g.tables)}} t where not t.replaced) as tables,
       array(select t.name from {{stored.Tables(g.tables)}} t where t.replaced) as replaced,
       array(select t.name from {{stored.Tables(g.tables)}} t where t.oid <> 0 and not exists (select from pg_class c where c.oid = t.oid)) as dropped,
       -- The names that belong to an unknown table, unless it took the name in the transaction in which a known table gave it
       -- up. A rename rewrites the row type, and a system column is written only when its table is created.
       array(select distinct was.name from {{stored.Tables(g.tables)}} was
               join pg_namespace n on n.nspname = (parse_ident(was.name))[1]
               join pg_class c on c.relnamespace = n.oid and c.relname = (parse_ident(was.name))[2]
               join pg_type renamed on renamed.oid = c.reltype
               join pg_attribute created on created.attrelid = c.oid and created.attnum = -1
              where was.oid <> 0 and g.reason not in ('publication_changed', 'table_unknown')
                and c.oid not in (select known.oid from {{stored.Tables(g.tables)}} known where known.oid <> 0)
                and not exists (select from {{stored.Tables(g.tables)}} known
                                  join pg_class older on older.oid = known.oid join pg_type gave_up on gave_up.oid = older.reltype
                                 where known.name = was.name and gave_up.xmin in (renamed.xmin, created.xmin))) as younger,
       -- After a swap of tables, those that may have had an outbox's name: they have the columns of one of the gap's tables, got
       -- their current name since the gap began, and no relay has read them.
       array(select format('%I.%I', n.nspname, c.relname) from pg_class c join pg_namespace n on n.oid = c.relnamespace
              where ({{stored.IsCursor(g.slot)}} and g.reason = 'publication_changed' or exists (select from {{stored.Tables(g.tables)}} t where t.replaced))
                and c.relkind in ('r', 'p') and not c.relispartition and c.relpersistence <> 't'
                and exists (select from pg_type y where y.oid = c.reltype and (g.published_before is null or {{pg.WrittenSince(g.published_before)}}))
                and c.oid not in (select t.oid from {{stored.Tables(g.tables || (select k.tables from walpost.checkpoint k where k.slot = g.slot))}} t where t.oid <> 0)
                and array(select attname from pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped order by attname) in (
                      select array(select attname from pg_attribute where attrelid = t.oid and attnum > 0 and not attisdropped order by attname)
                        from {{stored.Tables(g.tables)}} t where t.oid <> 0)
              order by c.oid) as others
  from walpost.gap g where slot = @slot and closed_at is null order by id;

-- name: findGaps
-- findGaps returns the open and closed gaps with a reason that meet those of three conditions that are not null.
select from_lsn::text as from, coalesce(to_lsn, '0/0')::text as to, reason, coalesce(published_before::text, '') as published_before,
       array(select t.entry from {{stored.Tables(tables)}} t where not t.replaced) as tables, only_tables as only, only_partition as of_partition
  from walpost.gap
 where slot = @slot and reason = @reason
   and (@begins_at::pg_lsn is null or from_lsn = @begins_at::pg_lsn)
   and (@reaches::pg_lsn is null or to_lsn >= @reaches::pg_lsn)
   and (@contains::pg_lsn is null or from_lsn <= @contains::pg_lsn and to_lsn > @contains::pg_lsn);

-- name: readGapEvidence
-- readGapEvidence returns the parts of the checkpoint that a new gap would get, and that loadCheckpoint does not return.
select last_transactions, last_rows, coalesce(written_by::xid <> checkpoint.xmin, false) as copied from walpost.checkpoint where slot = @slot;

-- name: listGivenUpGaps
-- listGivenUpGaps returns the gaps that operators have given up since a time.
select id, noted_at as noted, coalesce(closed_by, '') as by, coalesce(closed_note, '') as reason
  from walpost.gap where slot = @slot and closed_at >= @since and closed_as = 'given_up' order by id;

-- name: listBackfills
-- listBackfills returns the period of each backfill that has published, whether or not it closed its gap.
select noted_at as noted, coalesce(requested_at, noted_at) as from, coalesce(closed_at, now()) as to
  from walpost.gap where slot = @slot and backfill_events is not null order by id;

-- name: readLastClosing
-- readLastClosing returns how the last gap was closed.
select coalesce(closed_as, '') as closed_as, coalesce(closed_note, '') as closed_note, backfill_events, backfill_from
  from walpost.gap where slot = @slot and closed_at is not null order by closed_at desc limit 1;

-- name: readUndelivered
-- readUndelivered returns the newest quarantined events from a position on, and the end of these and of the open gaps.
with waiting as (
  select event_id, commit_lsn from walpost.quarantine
   where slot = @slot and state in ('refused', 'behind', 'topic') and commit_lsn >= @from::pg_lsn order by id desc limit 10000)
select array(select event_id from waiting) as ids,
       greatest('0/0', (select max(commit_lsn) from waiting),
                (select max(to_lsn) from walpost.gap where slot = @slot and closed_at is null and reason <> 'old_primary' and to_lsn > @from::pg_lsn))::text as end;

-- name: hadMoreColumns
-- hadMoreColumns reports whether a table had more than @columns columns before a transaction. Altering a column rewrites its
-- catalog row, but columns are numbered as they are added, so a column existed if a later one did.
select count(*) > @columns from pg_attribute
 where attrelid = @table::bigint::oid and attnum > 0 and not attisdropped and attgenerated = ''
   and attnum <= (select max(attnum) from pg_attribute where attrelid = @table::bigint::oid and {{pg.RowAge(xmin)}} > age(@xid::text::xid));
