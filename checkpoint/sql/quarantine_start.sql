-- What a relay reads of the quarantine before it streams, and what it repairs there after a restore.

-- name: listOpenGroups
-- listOpenGroups returns the topics and keys that have open events. With @hashed, a long key is replaced by its hash.
-- A connector's logical message that Kafka has refused has neither table nor id, and blocks nothing.
select distinct topic, case when state = 'topic' then null when @hashed::boolean and length(key) > 64 then sha256(key) else key end as key, state = 'topic' as all
  from walpost.quarantine where slot = @slot and topic <> '' and state in ('refused', 'behind', 'topic')
   and not (state = 'refused' and source_table = '' and event_id = '' and not is_row and reason <> 'partition_unavailable') order by 1;

-- name: listKnownPositions
-- listKnownPositions returns the positions of all events from @from on. The LSN is binary, because parsing many would delay a start.
select pg_lsn_send(commit_lsn) as commit, ordinal, committed_at from walpost.quarantine
 where slot = @slot and commit_lsn >= @from::pg_lsn and commit_lsn <> '0/0';

-- name: hasPosition
-- hasPosition reports whether an event in any state has a position.
select exists (select from walpost.quarantine where slot = @slot and commit_lsn = @commit_lsn::pg_lsn and ordinal = @ordinal);

-- name: listUnpublished
-- listUnpublished returns the open events that can be looked for in Kafka, except those that are being released. Only its attempts show
-- that an event may have begun as a row without a record.
select id, digest, topic, partition, key, is_row or resolved_by is not null or attempts > 1 as remade,
       source_table = '' and not is_row as no_table, pg_lsn_send(commit_lsn) as commit, ordinal
  from walpost.quarantine
 where slot = @slot and (event_id <> '' or is_row) and state in ('refused', 'behind', 'topic')
   and id not in (select unnest(releasing) from walpost.checkpoint where slot = @slot)
 order by id;

-- name: isQuarantineEmpty
-- isQuarantineEmpty reports whether no event is open.
select not exists (select from walpost.quarantine where slot = @slot and state in ('refused', 'behind', 'topic'));

-- name: readReleasing
-- readReleasing returns the ids of the events that are being released, or null.
select (select releasing from walpost.checkpoint where slot = @slot);

-- name: listDecisions
-- listDecisions returns the resolved events that an operator has discarded or replaced. The conditions are those of
-- readAlteredEvent. A row that was discarded and then published after all is left out, because the configuration yields its event.
select id, digest, source_table, event_id, commit_lsn = '0/0' as from_table, replaced,
       replaced or state = 'discarded' and (is_row or headers @> '[{"name": "walpost-replaced"}]') as altered
  from walpost.quarantine, lateral (select state = 'published' and not is_row and headers <> '[]' as replaced) form
 where slot = @slot and resolved_by is not null and event_id <> '' and state not in ('refused', 'behind', 'topic') and not (state = 'published' and is_row)
 order by id;

-- name: listDiscardedRecords
-- listDiscardedRecords returns the discarded events whose payload is known. It reads no payloads, since these events stay for ever.
select id, source_table, event_id from walpost.quarantine
 where slot = @slot and state = 'discarded' and resolved_by is not null and event_id <> '' and not is_row and (value is not null or value_sha256 is not null)
 order by id;

-- name: readPayloadSum
-- readPayloadSum returns the SHA-256 of an event's value, or null.
select (select coalesce(sha256(value), value_sha256) from walpost.quarantine where slot = @slot and id = @id);

-- name: readPayload
-- readPayload returns an event's value, or null.
select (select value from walpost.quarantine where slot = @slot and id = @id);

-- name: listReplacements
-- listReplacements returns the published replacements whose content is kept.
select id, source_table as table, event_id, topic, partition, key, value from walpost.quarantine
 where slot = @slot and state = 'published' and resolved_by is not null and not is_row and headers <> '[]' order by id;

-- name: listReplacementsOfTable
-- listReplacementsOfTable returns the event ids of a table's replacements in all slots, if the role can run forgetReplacements.
select event_id from walpost.quarantine
 where source_table = @table and state = 'published' and resolved_by is not null and not is_row and headers <> '[]'
   and has_table_privilege('walpost.quarantine', 'update');

-- name: forgetReplacements
-- forgetReplacements deletes the content of replacements.
update walpost.quarantine set value = null, headers = '[]'
 where source_table = @table and event_id = any (@event_ids) and state = 'published' and resolved_by is not null and not is_row and headers <> '[]';

-- name: listWithheld
-- listWithheld returns the events that must not be published from the table and that no group covers: those that an operator has decided on,
-- and open ones without a topic or a record.
select source_table, event_id, state from walpost.quarantine
 where slot = @slot
   and (state = 'discarded' or state = 'published' and resolved_by is not null or (is_row or topic = '') and state in ('refused', 'behind', 'topic'))
 order by id;

-- name: listUnknownEventIDs
-- listUnknownEventIDs returns those of @event_ids that no event has.
select unnest(@event_ids::bytea[]) except select convert_to(event_id, 'UTF8') from walpost.quarantine where slot = @slot;

-- name: restoreReplacements
-- restoreReplacements applies replacements from Kafka to open events. After a restore an event id may belong to another event, so the original
-- value must match too, or else the headers, which name that value's hash. If an event with that id is published, the record is that event's.
update walpost.quarantine q set topic = g.topic, key = g.key, value = g.value, value_bytes = null, value_sha256 = null, headers = g.headers::jsonb,
       is_row = false, resolved_by = coalesce(q.resolved_by, session_user), resolved_because = 'replaced as in Kafka: the database had lost that'
  from (select unnest(@event_id::bytea[]) as event_id, unnest(@was::bytea[]) as was, unnest(@topic::text[]) as topic,
               unnest(@key::bytea[]) as key, unnest(@value::bytea[]) as value, unnest(@headers::text[]) as headers) g
 where q.slot = @slot and q.state in ('refused', 'behind', 'topic') and q.id not in (select unnest(releasing) from walpost.checkpoint where slot = @slot)
   and convert_to(q.event_id, 'UTF8') = g.event_id
   and (convert_to(encode(coalesce(q.value_sha256, sha256(q.value)), 'hex'), 'UTF8') = g.was
        or jsonb_path_query_array(q.headers, @compared_headers::text::jsonpath) = jsonb_path_query_array(g.headers::jsonb, @compared_headers::text::jsonpath))
   and not exists (select from walpost.quarantine p where p.slot = @slot and p.state = 'published' and p.event_id = q.event_id)
returning q.id;

-- name: markOvertaken
-- markOvertaken gives the reason newer_in_kafka to events from a key's first refused one on, and counts them.
--
-- A key is marked only once: later events were not in quarantine when the database went back. A key that only waits for its partition is left
-- alone, because the relay publishes it by itself and compaction may have removed many of its records. So are events that an operator has
-- changed, and those whose reason says where the payload is.
with claim as (select slot from walpost.checkpoint where slot = @slot and epoch = @epoch for share),
refused as materialized (
  select topic, coalesce(sha256(key), '') as hash, min(id) as first from walpost.quarantine
   where slot = @slot and state = 'refused' and reason not in ('', 'partition_unavailable') group by 1, 2 having not bool_or(reason = 'newer_in_kafka')),
marked as (
  update walpost.quarantine q set state = 'refused', reason = 'newer_in_kafka', refusal = @refusal::text::jsonb, obstacle = null, retry_at = null
    from claim, refused r, unnest(@ids::bigint[], @newer::timestamptz[]) as g (id, newer)
   where q.slot = claim.slot and q.id = any (@ids) and q.id = g.id and q.state in ('refused', 'behind')
     and q.topic = r.topic and coalesce(sha256(q.key), '') = r.hash and q.id >= r.first
     and q.resolved_by is null and q.reason not in ('row_too_large', 'row_missing')
     and (g.newer is null or q.state = 'refused' and g.newer > q.committed_at)
  returning q.id)
select count(*) from marked;
