-- Every statement that writes or reads a whole event. A new column of walpost.quarantine goes into these, and into no others.
--
-- A statement that begins with "claim" does nothing once another relay has claimed the checkpoint. Its row lock keeps that relay
-- waiting until the statement has committed. Each is a single statement, so that a frozen relay holds no lock.

-- name: insertEvents
-- insertEvents appends events in the given order, except those that are there already. With pieces, a null value stands for one
-- that is staged in walpost.quarantine_part.
with claim as (select slot from walpost.checkpoint where slot = @slot and epoch = @epoch for share),
given as (
  select generate_series(1, cardinality(@state::text[])) as n, unnest(@state::text[]) as state,
         unnest(@commit_lsn::text[])::pg_lsn as commit_lsn, unnest(@ordinal::bigint[]) as ordinal, unnest(@digest::text[])::uuid as digest,
         unnest(@reason::text[]) as reason, unnest(@refusal::text[])::jsonb as refusal, unnest(@event_id::text[]) as event_id,
         unnest(@source_table::text[]) as source_table, unnest(@topic::text[]) as topic, unnest(@partition::integer[]) as partition,
         unnest(@key::bytea[]) as key, unnest(@value::bytea[]) as value, unnest(@is_row::boolean[]) as is_row, unnest(@headers::text[])::jsonb as headers,
         unnest(@record_time::timestamptz[]) as record_time, unnest(@retry_at::timestamptz[]) as retry_at, unnest(@committed_at::timestamptz[]) as committed_at,
         unnest(@value_bytes::integer[]) as value_bytes, unnest(@value_sha256::bytea[]) as value_sha256),
inserted as (
  insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, key,
                                  is_row, headers, record_time, retry_at, committed_at, value_bytes, value_sha256, value)
  select slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, key,
         is_row, headers, record_time, retry_at, committed_at, value_bytes, value_sha256,
         coalesce(value{{if pieces}}, (select string_agg(data, '' order by number) from walpost.quarantine_part
                                        where slot = @slot and commit_lsn = '0/0' and ordinal = -g.n){{end}})
    from claim, given g order by n
  on conflict (slot, commit_lsn, ordinal, digest) do nothing)
select count(*) from claim;

-- name: mergeEvents
-- mergeEvents is insertEvents for a list that overlaps the quarantine: @there has the id of the same event, or 0. An event can arrive
-- from the table, without a position, and from the stream.
--
-- An event moves by colliding with itself, which gives it the next id in place. Inserted and moved events thus get their ids in one
-- order, and a move keeps every other column, also those of a newer schema.
with claim as (select slot from walpost.checkpoint where slot = @slot and epoch = @epoch for share),
given as (
  select generate_series(1, cardinality(@state::text[])) as n, unnest(@there::bigint[]) as there, unnest(@state::text[]) as state,
         unnest(@commit_lsn::text[])::pg_lsn as commit_lsn, unnest(@ordinal::bigint[]) as ordinal, unnest(@digest::text[])::uuid as digest,
         unnest(@reason::text[]) as reason, unnest(@refusal::text[])::jsonb as refusal, unnest(@event_id::text[]) as event_id,
         unnest(@source_table::text[]) as source_table, unnest(@topic::text[]) as topic, unnest(@partition::integer[]) as partition,
         unnest(@key::bytea[]) as key, unnest(@value::bytea[]) as value, unnest(@is_row::boolean[]) as is_row, unnest(@headers::text[])::jsonb as headers,
         unnest(@record_time::timestamptz[]) as record_time, unnest(@retry_at::timestamptz[]) as retry_at, unnest(@committed_at::timestamptz[]) as committed_at,
         unnest(@value_bytes::integer[]) as value_bytes, unnest(@value_sha256::bytea[]) as value_sha256),
releasing as (select unnest(releasing) as id from walpost.checkpoint where slot = @slot),
-- An event from the table gets its position and commit time when the stream brings it. So does its record's timestamp, unless the
-- application chose that.
placed as (
  update walpost.quarantine q set commit_lsn = g.commit_lsn, ordinal = g.ordinal, committed_at = g.committed_at,
         record_time = case when q.record_time = q.committed_at then g.committed_at else q.record_time end
    from claim, given g
   where q.slot = claim.slot and q.id = any (@there) and q.id = g.there and q.commit_lsn = '0/0' and g.commit_lsn <> '0/0'
     and not exists (select from walpost.quarantine o where o.slot = q.slot and o.commit_lsn = g.commit_lsn and o.ordinal = g.ordinal and o.digest = g.digest)
  returning q.id, q.commit_lsn, q.ordinal, q.digest),
-- A stored event moves behind the given events of its key that have older positions.
newer as materialized (
  select id, max(n) over (partition by topic, key order by commit_lsn, ordinal, id is null) as n from (
    select null::bigint as id, topic, key, commit_lsn, ordinal, n from given where commit_lsn <> '0/0' and there = 0
    union all
    select id, topic, key, commit_lsn, ordinal, null from walpost.quarantine
     where slot = @slot and commit_lsn >= (select min(commit_lsn) from given where commit_lsn <> '0/0' and there = 0)
       and topic <> '' and state in ('refused', 'behind', 'topic') and id not in (select id from releasing)) stored_and_given),
-- A stored event that the table yields again moves to its place in the table's order.
moves as (
  select id, min(n) as n from (
    select q.id, g.n from given g join walpost.quarantine q on q.id = g.there
     where q.slot = @slot and q.id = any (@there) and g.commit_lsn = '0/0' and q.state in ('refused', 'behind', 'topic') and q.id not in (select id from releasing)
    union all
    select id, n from newer where id is not null and n is not null) both_kinds
   where id not in (select id from placed) group by id),
-- The lock guarantees the collision.
moved as materialized (
  select q.id, coalesce(q.number, q.id) as number, moves.n, q.state, q.commit_lsn, q.ordinal, q.digest, q.reason, q.refusal, q.obstacle, q.event_id, q.source_table,
         q.topic, q.partition, q.is_row, q.headers, q.record_time
    from claim, moves, walpost.quarantine q where q.slot = claim.slot and q.id = moves.id for update of q),
changed as (select id, commit_lsn, ordinal, digest from placed union all select id, commit_lsn, ordinal, digest from moved),
-- The other events are new, unless an operator has discarded them. No two may collide with one row.
added as (
  select min(n) as n from given g
   where there not in (select id from changed)
     and not exists (select from changed c where c.commit_lsn = g.commit_lsn and c.ordinal = g.ordinal and c.digest = g.digest)
     and not (commit_lsn = '0/0' and there in (select id from walpost.quarantine where slot = @slot and state = 'discarded'))
   group by commit_lsn, ordinal, digest),
inserted as (
  insert into walpost.quarantine (slot, number, state, commit_lsn, ordinal, digest, reason, refusal, obstacle, event_id, source_table, topic, partition, key,
                                  is_row, headers, record_time, retry_at, committed_at, value_bytes, value_sha256, value)
  select slot, number, state, commit_lsn, ordinal, digest, reason, refusal, obstacle, event_id, source_table, topic, partition, key,
         is_row, headers, record_time, retry_at, committed_at, value_bytes, value_sha256,
         coalesce(value{{if pieces}}, (select string_agg(data, '' order by number) from walpost.quarantine_part
                                        where slot = @slot and commit_lsn = '0/0' and ordinal = -g.n){{end}})
    -- No row matches, so this join is a union by column name.
    from claim, (select * from given where n in (select n from added)) g natural full join moved
   order by n, id nulls first
  on conflict (slot, commit_lsn, ordinal, digest) do update set id = default, number = excluded.number where excluded.number is not null)
select count(*) from claim;

-- name: insertReplacedEvent
-- insertReplacedEvent recreates the entry of a replaced and published event that the database has lost.
with claim as (select slot from walpost.checkpoint where slot = @slot and epoch = @epoch for share),
inserted as (
  insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, key, value, is_row,
                                  headers, record_time, committed_at, resolved_at, resolved_by, resolved_because)
  select slot, 'published', @commit_lsn::text::pg_lsn, @ordinal::bigint, @digest::text::uuid, '', null, @event_id::text, @source_table::text, @topic::text,
         @partition::integer, @key::bytea, @value::bytea, false, @headers::text::jsonb, @record_time::timestamptz, @committed_at::timestamptz,
         now(), session_user, 'found in Kafka'
    from claim
  on conflict (slot, commit_lsn, ordinal, digest) do nothing)
select count(*) from claim;

-- name: readEventByNumber
-- readEventByNumber returns an event in any state.
select id, number, state, commit_lsn::text, ordinal, digest, reason, refusal, obstacle, event_id, source_table, topic, partition, key, is_row, headers,
       record_time, committed_at, noted_at, attempts, retry_at, coalesce(length(value), value_bytes, 0) as bytes, value_sha256, value
  from walpost.quarantine where slot = @slot and coalesce(number, id) = @number;

-- name: readOpenEvents
-- readOpenEvents returns the open events among @ids, without the values that are longer than @longest.
-- The "|| ''" keeps the server to the primary key. Without statistics, it would also read the slot's entries in another index.
select id, number, state, commit_lsn::text, ordinal, digest, reason, refusal, obstacle, event_id, source_table, topic, partition, key, is_row, headers,
       record_time, committed_at, noted_at, attempts, retry_at, coalesce(length(value), value_bytes, 0) as bytes, value_sha256,
       case when length(value) <= @longest::integer then value end as value
  from walpost.quarantine where slot || '' = @slot and id = any (@ids) and state in ('refused', 'behind', 'topic') order by id;

-- name: readAlteredEvent
-- readAlteredEvent returns a resolved event whose payload may differ from its row's: a published replacement, a discarded one, or a
-- discarded row that yielded no record.
select id, number, state, commit_lsn::text, ordinal, digest, reason, refusal, obstacle, event_id, source_table, topic, partition, key, is_row, headers,
       record_time, committed_at, noted_at, attempts, retry_at, coalesce(length(value), value_bytes, 0) as bytes, value_sha256, value
  from walpost.quarantine
 where slot = @slot and id = @id
   and (state = 'published' and resolved_by is not null and not is_row and headers <> '[]'
     or state = 'discarded' and (is_row or headers @> '[{"name": "walpost-replaced"}]'));

-- name: listOpenEvents
-- listOpenEvents returns the oldest open events. Like the other lists, it leaves out the values, which can be megabytes long.
select id, number, state, commit_lsn::text, ordinal, digest, reason, refusal, obstacle, event_id, source_table, topic, partition, key, is_row, headers,
       record_time, committed_at, noted_at, attempts, retry_at, coalesce(length(value), value_bytes, 0) as bytes, value_sha256, null::bytea as value
  from walpost.quarantine where slot = @slot and state in ('refused', 'behind', 'topic') order by id limit @limit;

-- name: findBlockingEvent
-- findBlockingEvent returns the oldest open event before @before that blocks a key or its whole topic.
select id, number, state, commit_lsn::text, ordinal, digest, reason, refusal, obstacle, event_id, source_table, topic, partition, key, is_row, headers,
       record_time, committed_at, noted_at, attempts, retry_at, coalesce(length(value), value_bytes, 0) as bytes, value_sha256, null::bytea as value
  from walpost.quarantine
 where slot = @slot and topic = @topic and topic <> '' and state in ('refused', 'behind', 'topic')
   and (state = 'topic' or coalesce(sha256(key), '') = coalesce(sha256(@key::bytea), '')) and id < @before
 order by id limit 1;

-- name: listSelectedEvents
-- listSelectedEvents returns the events of a Selection.
select id, number, state, commit_lsn::text, ordinal, digest, reason, refusal, obstacle, event_id, source_table, topic, partition, key, is_row, headers,
       record_time, committed_at, noted_at, attempts, retry_at, coalesce(length(value), value_bytes, 0) as bytes, value_sha256, null::bytea as value
  from walpost.quarantine
 where slot = @slot and state in ('refused', 'topic') and id > @after and (@numbers::bigint[] is null or coalesce(number, id) = any (@numbers))
   and (@topic::text is null or topic = @topic) and (@reason = '' or reason = @reason)
 order by id limit @limit;

-- name: listSelectedAndBlockedEvents
-- listSelectedAndBlockedEvents returns the events of a Selection and those that they block. Without numbers and a reason, that is every
-- open event, including one whose blocker has been published.
select id, number, state, commit_lsn::text, ordinal, digest, reason, refusal, obstacle, event_id, source_table, topic, partition, key, is_row, headers,
       record_time, committed_at, noted_at, attempts, retry_at, coalesce(length(value), value_bytes, 0) as bytes, value_sha256, null::bytea as value
  from walpost.quarantine q
 where slot = @slot and state in ('refused', 'behind', 'topic') and id > @after and (@topic::text is null or topic = @topic)
   and (@numbers::bigint[] is null and @reason = ''
     or state <> 'behind' and (@numbers::bigint[] is null or coalesce(number, id) = any (@numbers)) and (@reason = '' or reason = @reason)
     or state = 'behind' and exists (
          select from walpost.quarantine h
           where h.slot = @slot and h.topic = q.topic and coalesce(sha256(h.key), '') = coalesce(sha256(q.key), '') and h.id < q.id
             and h.state in ('refused', 'topic') and (@numbers::bigint[] is null or coalesce(h.number, h.id) = any (@numbers))
             and (@reason = '' or h.reason = @reason)))
 order by id limit @limit;

-- name: findEvents
-- findEvents returns the events with one of @event_ids or @keys, except those that were published without an operator's decision.
select id, number, state, commit_lsn::text, ordinal, digest, reason, refusal, obstacle, event_id, source_table, topic, partition, key, is_row, headers,
       record_time, committed_at, noted_at, attempts, retry_at, coalesce(length(value), value_bytes, 0) as bytes, value_sha256, null::bytea as value
  from walpost.quarantine
 where slot = @slot and (event_id = any (@event_ids::text[]) or key = any (@keys::bytea[])) and (state <> 'published' or resolved_by is not null)
 order by id limit @limit;
