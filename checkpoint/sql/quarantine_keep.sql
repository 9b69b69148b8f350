-- name: refuseAgain
-- refuseAgain stores a new refusal of released events, and ends their release in the same statement. A row that yields a record by
-- now is stored as that record. Only events that are being released change, because a restored database can give their ids to others.
with claim as (
  update walpost.checkpoint set releasing = array(select unnest(releasing) except select unnest(@ids::bigint[])),
         {{KeepOrigin()}}
   where slot = @slot and epoch = @epoch returning slot),
given as (
  select generate_series(1, cardinality(@ids::bigint[])) as n, unnest(@ids::bigint[]) as id, unnest(@state::text[]) as state,
         unnest(@reason::text[]) as reason, unnest(@refusal::text[])::jsonb as refusal, unnest(@retry_at::timestamptz[]) as retry_at,
         unnest(@topic::text[]) as topic, unnest(@partition::integer[]) as partition, unnest(@key::bytea[]) as key, unnest(@value::bytea[]) as value,
         unnest(@is_row::boolean[]) as is_row, unnest(@headers::text[]) as headers, unnest(@record_time::timestamptz[]) as record_time),
refused as (
  update walpost.quarantine q set state = g.state, retry_at = g.retry_at, attempts = q.attempts + 1,
         reason = g.reason, refusal = g.refusal, obstacle = null, topic = g.topic, partition = g.partition, key = g.key, is_row = g.is_row,
         value = case when q.is_row and not g.is_row
                      then coalesce(g.value{{if pieces}}, (select string_agg(data, '' order by number) from walpost.quarantine_part
                                                            where slot = @slot and commit_lsn = '0/0' and ordinal = -g.n){{end}})
                      else q.value end,
         headers = case when q.is_row and not g.is_row then g.headers::jsonb else q.headers end,
         record_time = case when q.is_row and not g.is_row then g.record_time else q.record_time end
    from claim, given g
   where q.slot = claim.slot and q.id = any (@ids) and q.id = g.id and q.state in ('refused', 'behind', 'topic')
     and q.id in (select unnest(releasing) from walpost.checkpoint where slot = @slot))
select count(*) from claim;

-- name: deletePublishedDuplicates
-- deletePublishedDuplicates makes room for events from the table that were quarantined and published before. They arrive again if
-- Kafka has lost them. A replacement stays.
delete from walpost.quarantine q using walpost.checkpoint c
 where c.slot = @slot and c.epoch = @epoch and q.slot = c.slot and q.commit_lsn = '0/0' and q.state = 'published'
   and (resolved_by is null or is_row) and q.digest = any (@digests::text[]::uuid[]);

-- name: reorderEvents
-- reorderEvents gives new ids to the events of each key, from the first one that is out of the order of their positions. An event
-- without a position stays ahead of all that followed it, because a restore can leave an entry with a position of the lost WAL. If it can,
-- it also stays behind the newest one that preceded it. Events move as in mergeEvents.
with claim as (select slot from walpost.checkpoint where slot = @slot and epoch = @epoch for share),
events as (
  select id, topic, key, row_number() over by_id as current_n,
         coalesce(place, least(coalesce(max(place) over by_id, 0), min(place) over (partition by topic, key order by id desc))) as place
    from walpost.quarantine, lateral (select (nullif(commit_lsn, '0/0') - '0/0') * 4294967296 + ordinal as place) p
   where slot = @slot and topic <> '' and state in ('refused', 'behind', 'topic')
     and id not in (select unnest(releasing) from walpost.checkpoint where slot = @slot)
  window by_id as (partition by topic, key order by id)),
ordered as (select id, topic, key, current_n, row_number() over (partition by topic, key order by place, id) as n from events),
moves as (select id, n, bool_or(n <> current_n) over (partition by topic, key order by n) as needed from ordered),
moved as materialized (
  select q.id, moves.n, q.slot, state, commit_lsn, ordinal, digest, reason, refusal, obstacle, event_id, source_table, topic, partition, is_row, headers, record_time
    from claim, moves, walpost.quarantine q where q.slot = claim.slot and q.id = moves.id and moves.needed for update of q),
collided as (
  insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, obstacle, event_id, source_table, topic, partition, is_row, headers, record_time)
  select slot, state, commit_lsn, ordinal, digest, reason, refusal, obstacle, event_id, source_table, topic, partition, is_row, headers, record_time from moved order by n, id
  on conflict (slot, commit_lsn, ordinal, digest) do update set id = default, number = coalesce(quarantine.number, quarantine.id))
select count(*) from claim;

-- name: setTopicReason
-- setTopicReason replaces the reason of the events that wait for a topic.
with claim as (select slot from walpost.checkpoint where slot = @slot and epoch = @epoch for share),
changed as (
  update walpost.quarantine q set reason = @reason, refusal = @refusal::text::jsonb, obstacle = null from claim
   where q.slot = claim.slot and q.topic = @topic and q.state = 'topic' and q.reason <> @reason)
select count(*) from claim;

-- name: lacksLastWrites
-- lacksLastWrites reports whether the event that this relay stored last, or the one that it published last, is missing.
select @digest::text <> '' and not exists (select from walpost.quarantine where slot = @slot and digest = nullif(@digest, '')::uuid)
    or @published::bigint > 0 and not exists (select from walpost.quarantine where slot = @slot and id = @published and state = 'published');

-- name: savePiece
-- savePiece stores one piece of a row or of a staged value.
with claim as (select slot from walpost.checkpoint where slot = @slot and epoch = @epoch for share),
saved as (
  insert into walpost.quarantine_part (slot, commit_lsn, ordinal, number, data) select slot, @commit_lsn::pg_lsn, @ordinal, @number, @data from claim
  on conflict (slot, commit_lsn, ordinal, number) do update set data = excluded.data)
select count(*) from claim;

-- name: unplacePieces
-- unplacePieces moves a row's pieces along with an event that loses its position.
with claim as (select slot from walpost.checkpoint where slot = @slot and epoch = @epoch for share),
moved as (
  update walpost.quarantine_part p set commit_lsn = '0/0', ordinal = @new_ordinal from claim
   where p.slot = claim.slot and p.commit_lsn = @commit_lsn::pg_lsn and p.ordinal = @ordinal)
select count(*) from claim;

-- name: deleteStagedValues
-- deleteStagedValues deletes the pieces of staged values.
with claim as (select slot from walpost.checkpoint where slot = @slot and epoch = @epoch for share),
deleted as (delete from walpost.quarantine_part p using claim where p.slot = claim.slot and p.commit_lsn = '0/0' and p.ordinal < 0)
select count(*) from claim;

-- name: deleteUnusedPieces
-- deleteUnusedPieces deletes the rows of events that are resolved and cannot be retried. Pieces without an event are left by a relay that
-- exited in between, and are deleted once the slot has passed them. With polling, their row arrives again at the same position.
delete from walpost.quarantine_part p
 where slot = @slot and exists (select from walpost.checkpoint c where c.slot = @slot and c.epoch = @epoch)
   and not exists (select from walpost.quarantine q where q.slot = p.slot and q.commit_lsn = p.commit_lsn and q.ordinal = p.ordinal
                      and (q.state in ('refused', 'behind', 'topic') or q.state = 'discarded' and q.is_row and q.reason <> 'row_too_large'))
   and (exists (select from walpost.quarantine q where q.slot = p.slot and q.commit_lsn = p.commit_lsn and q.ordinal = p.ordinal)
     or commit_lsn < (select confirmed_flush_lsn from pg_replication_slots where slot_name = @slot));

-- name: readRowPieces
-- readRowPieces returns the pieces of a row in order, each with the row's length.
select data, (select sum(length(data)) from walpost.quarantine_part where slot = @slot and commit_lsn = @commit_lsn::pg_lsn and ordinal = @ordinal)
  from walpost.quarantine_part where slot = @slot and commit_lsn = @commit_lsn::pg_lsn and ordinal = @ordinal order by number;

-- name: readValuePieces
-- readValuePieces returns an event's value in the same form. The concatenation makes the server decompress it only once.
with whole as materialized (select value || ''::bytea as value from walpost.quarantine where slot = @slot and id = @id)
select substring(value from start for @size::integer), length(value) from whole, generate_series(1, length(value), @size::integer) start order by start;

-- name: hasPieces
-- hasPieces reports whether a row is stored in pieces at a position.
select exists (select from walpost.quarantine_part where slot = @slot and commit_lsn = @commit_lsn::pg_lsn and ordinal = @ordinal);

-- name: limitOutboxLookup
-- limitOutboxLookup bounds a lookup in the outbox for which the events of all topics may be waiting.
set local statement_timeout = '1s';
set local lock_timeout = '100ms';

-- name: saveValues
-- saveValues replaces references by the values themselves.
with claim as (select slot from walpost.checkpoint where slot = @slot and epoch = @epoch for share),
saved as (
  update walpost.quarantine q set value = g.value, value_bytes = null, value_sha256 = null from claim, unnest(@ids::bigint[], @values::bytea[]) g (id, value)
   where q.slot = claim.slot and q.id = any (@ids) and q.id = g.id)
select count(*) from claim;

-- name: refuseMissingRows
-- refuseMissingRows marks events whose referenced values are not in the outbox.
with claim as (select slot from walpost.checkpoint where slot = @slot and epoch = @epoch for share),
refused as (
  update walpost.quarantine q set state = 'refused', reason = 'row_missing', refusal = @refusal::text::jsonb, obstacle = null, retry_at = null from claim
   where q.slot = claim.slot and q.id = any (@ids))
select count(*) from claim;
