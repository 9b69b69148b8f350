-- name: inheritInstallation
-- inheritInstallation copies what other slots know of this database to an unused slot, so that another slot name does not
-- turn a clone into the original.
update walpost.checkpoint set installation = known.installation, in_doubt = known.in_doubt,
       {{KeepOrigin()}}
  from (select installation, in_doubt from walpost.checkpoint where slot <> @slot order by installation desc, in_doubt desc limit 1) known
 where slot = @slot and epoch = 0 and checkpoint.installation = '' and known.installation || known.in_doubt <> '';

-- name: markInDoubt
-- markInDoubt records why this database may be a clone.
update walpost.checkpoint set in_doubt = @why, {{KeepOrigin()}}
 where slot = @slot;

-- name: markOriginal
-- markOriginal clears that doubt for all slots.
update walpost.checkpoint set in_doubt = '', {{KeepOrigin()}}
 where in_doubt <> '';

-- name: markClone
-- markClone gives a slot a new installation id and drops the original's history, all or nothing. The original publishes the
-- quarantined events, so the clone discards them. They also lose their positions, which lets the clone's stream bring them
-- for its own topics. resolved_by stays null, because no operator has decided on these events.
with forgotten as (delete from walpost.checkpoint_offset where slot = @slot),
closed as (
  update walpost.gap set closed_at = now(), closed_by = session_user, closed_as = 'other_database'
   where slot = @slot and closed_at is null),
discarded as (
  update walpost.quarantine set commit_lsn = '0/0', ordinal = id, retry_at = null,
         state = case when state in ('refused', 'behind', 'topic') then 'discarded' else state end, resolved_at = coalesce(resolved_at, now()),
         resolved_because = coalesce(resolved_because, 'it is of the database that this is a copy of')
   where slot = @slot)
insert into walpost.checkpoint as c (slot, system_identifier, timeline, lsn, kafka_cluster, installation)
values (@slot, '', 0, '0/0', '', left(md5(gen_random_uuid()::text), 12))
on conflict (slot) do update set installation = excluded.installation, in_doubt = '', lsn = '0/0', producers = '{}', epoch = c.epoch + 1,
       saved_at = null, published_before = null, next_before = null, next_lsn = null, newer_before = null, compare_to = null, advanced = null,
       releasing = '{}', snapshot = 'none';

-- name: forgetForeignPositions
-- forgetForeignPositions voids the positions of a checkpoint from another cluster or a dump: here they belong to other events.
-- A quarantined event is then identified by its content. It is one statement, so that an event and its pieces stay together.
with foreign_slot as (
  select slot from walpost.checkpoint
   where slot = @slot and (@system_id <> '' and system_identifier not in ('', @system_id) or written_by::xid <> checkpoint.xmin)),
gaps as (
  update walpost.gap g set to_lsn = least(to_lsn, {{if wal}}pg_current_wal_insert_lsn(){{else}}'FFFFFFFF/FFFFFFFF'::pg_lsn{{end}})
    from foreign_slot f where g.slot = f.slot and reason = 'publication_changed'),
pieces as (
  update walpost.quarantine_part p set commit_lsn = '0/0', ordinal = q.id from foreign_slot join walpost.quarantine q using (slot)
   where p.slot = q.slot and p.commit_lsn = q.commit_lsn and p.ordinal = q.ordinal and q.commit_lsn <> '0/0')
update walpost.quarantine q set commit_lsn = '0/0', ordinal = id from foreign_slot f where q.slot = f.slot and commit_lsn <> '0/0';

-- name: saveCompareTo
-- saveCompareTo records that Kafka has yet to be compared with the database, or clears that if @lsn is null.
with claim as (
  update walpost.checkpoint set compare_to = @lsn::pg_lsn, {{KeepOrigin()}}
   where slot = @slot and epoch = @epoch returning slot)
select count(*) from claim;

-- name: insertKafkaOnly
-- insertKafkaOnly lists events that only Kafka has, except those that are listed already.
with claim as (select slot from walpost.checkpoint where slot = @slot and epoch = @epoch for share),
inserted as (
  insert into walpost.kafka_only (slot, topic, partition, log_offset, events, event_id, key, record_time, uncertain, version)
  select slot, unnest(@topic::text[]), unnest(@partition::integer[]), unnest(@log_offset::bigint[]), unnest(@events::bigint[]), unnest(@event_id::text[]),
         unnest(@key::text[]), unnest(@record_time::timestamptz[]), unnest(@uncertain::boolean[]), unnest(@version::bigint[])
    from claim
  on conflict (slot, topic, partition, log_offset) do nothing)
select count(*) from claim;

-- name: listRestorePoints
-- listRestorePoints returns the entries that request a comparison of the newer topics, even if an operator has closed them.
select topic, partition, log_offset as offset, events, event_id, key, record_time as time, 0::bigint as version, uncertain, noted_at
  from walpost.kafka_only where slot = @slot and topic = '';

-- name: deleteRestorePoint
-- deleteRestorePoint deletes such an entry.
delete from walpost.kafka_only where slot = @slot and topic = '' and log_offset = @log_offset;

-- name: sumKafkaOnly
-- sumKafkaOnly counts the events of the open entries.
select coalesce(sum(events), 0)::bigint as events, coalesce(sum(events) filter (where uncertain), 0)::bigint as uncertain
  from walpost.kafka_only where slot = @slot and closed_at is null;

-- name: listKafkaOnly
-- listKafkaOnly returns the open entries.
select topic, partition, log_offset as offset, events, event_id, key, record_time as time,
       coalesce(version, 0) as version, uncertain, noted_at
  from walpost.kafka_only k where slot = @slot and closed_at is null order by topic, partition, log_offset;

-- name: closeKafkaOnly
-- closeKafkaOnly closes the open entries.
update walpost.kafka_only set closed_at = now(), closed_by = session_user, closed_because = @because where slot = @slot and closed_at is null;

-- name: settleKafkaOnly
-- settleKafkaOnly deletes the uncertain entries whose events are in the outbox, and marks the others as certain.
with found as (
  delete from walpost.kafka_only where slot = @slot and closed_at is null and uncertain and events = 1 and event_id = any (@found))
update walpost.kafka_only set uncertain = false
 where slot = @slot and closed_at is null and uncertain and events = 1 and event_id <> all (@found);

-- name: readLastLostID
-- readLastLostID returns the highest numeric event id of all entries, plus the number of events that are not listed singly.
select coalesce(max(event_id::bigint) filter (where event_id ~ '^[0-9]{1,18}$') + coalesce(sum(events) filter (where event_id = ''), 0)::bigint, 0)
  from walpost.kafka_only where slot = @slot;
