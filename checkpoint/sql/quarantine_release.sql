-- A release marks events in checkpoint.releasing, publishes them, and records the result. No operator changes a marked event.

-- name: listDueGroups
-- listDueGroups returns up to @limit keys and topics that have an event due for a retry, the longest due first. It reads only the start
-- of the index, so that its cost does not grow with the number of due events.
select topic, case when state <> 'topic' then key end as key, state = 'topic' as all
  from (select topic, key, state, retry_at from walpost.quarantine
         where slot = @slot and retry_at <= now() and state in ('refused', 'behind', 'topic') order by retry_at limit 5 * @limit::bigint) due
 group by 1, 2, 3 order by min(retry_at) limit @limit::bigint;

-- name: listBlockedKeys
-- listBlockedKeys returns the keys of a topic whose events do not wait for the topic. A long key is replaced by its hash.
select distinct topic, case when length(key) > 64 then sha256(key) else key end as key, false as all
  from walpost.quarantine where slot = @slot and topic = @topic and state in ('refused', 'behind');

-- name: markReleasing
-- markReleasing marks the oldest events of a topic, or of some of its keys, up to @limit events and @bytes bytes, but at least one. It
-- chooses and marks them in one statement, under the operators' lock, and returns no row if an operator has that lock.
with recursive
-- One id more than @limit shows whether events remain.
oldest as materialized (select case when @whole_topic::boolean then array(
    select id from walpost.quarantine where slot = @slot and topic = @topic and state = 'topic' order by id limit @limit::bigint + 1)
  else array(
    -- A key's events come after older ones that wait for the topic. Events without a topic have no order, and only the due ones count.
    select o.id from unnest(@keys::bytea[]) k (key), lateral (
      select id from walpost.quarantine
       where slot = @slot and topic = @topic and state in ('refused', 'behind') and coalesce(sha256(key), '') = coalesce(sha256(k.key), '')
         and (@topic <> '' or retry_at <= now())
         and id < coalesce((select min(t.id) from walpost.quarantine t
                             where t.slot = @slot and t.topic = @topic and t.state = 'topic' and t.key is not distinct from k.key), 9223372036854775807)
       order by id limit @limit::bigint + 1) o
     order by id limit @limit::bigint + 1) end as ids),
-- The memory that the first n events take, with 128 bytes for each header. The recursion stops early, because measuring prints the headers.
sizes (n, bytes) as (
  select 0, 0::bigint
  union all
  select n + 1, bytes + (
           select coalesce(length(value), value_bytes, 0)::bigint + coalesce(length(key), 0) + length(headers::text) + 128 * jsonb_array_length(headers)
                + case when is_row then coalesce((select sum(length(data)) from walpost.quarantine_part p
                                                   where p.slot = q.slot and p.commit_lsn = q.commit_lsn and p.ordinal = q.ordinal), 0) else 0 end
             from walpost.quarantine q where id = ids[n + 1])
    from sizes, oldest where n < least(cardinality(ids), @limit) and bytes < @bytes),
marked as (
  update walpost.checkpoint set releasing = (select ids[1:(select max(n) from sizes where n <= 1 or bytes <= @bytes)] from oldest),
         exact_lsn = null, {{KeepOrigin()}}
   where slot = @slot and epoch = @epoch
     -- Any role can take an advisory lock, so one that cannot change the quarantine is ignored.
     and (pg_try_advisory_xact_lock(hashtextextended(@lock::text, 0)) or not exists (
            select from pg_locks l left join pg_stat_activity a on a.pid = l.pid
             where {{pg.AdvisoryLock()}} = hashtextextended(@lock::text, 0) and l.pid is not null
               and has_table_privilege(a.usesysid, 'walpost.quarantine', 'update') is not false))
  returning releasing)
select releasing as ids, cardinality(releasing) = (select cardinality(ids) from oldest) as complete from marked;

-- name: blockBehindRefused
-- blockBehindRefused keeps a key's order when its topic accepts records again: among the oldest events that wait for the topic, those
-- with an older refused or blocked event of their key become blocked. It avoids joins, which stale statistics make quadratic.
with oldest as materialized (select id, key from walpost.quarantine where slot = @slot and topic = @topic and state = 'topic' order by id limit @limit),
judged as (
  select id, waits, bool_or(not waits) over (partition by coalesce(sha256(key), '') order by id) as blocked from (
    select id, key, true as waits from oldest
    union all
    select id, key, false from walpost.quarantine
     where slot = @slot and topic = @topic and state in ('refused', 'behind') and id < (select max(id) from oldest)) together)
update walpost.quarantine set state = 'behind', retry_at = null
 where id = any (array(select id from judged where waits and blocked)) and state = 'topic'
   and exists (select from walpost.checkpoint c where c.slot = @slot and c.epoch = @epoch);

-- name: postponeKeys
-- postponeKeys delays the due events of keys that cannot be released, and reports whether those keys have any events.
-- The "offset 0" makes the server look up each key by index, instead of reading the topic's events.
with held as (
  select e.id, e.retry_at from unnest(@keys::bytea[]) k (key), lateral (
    select id, retry_at from walpost.quarantine
     where slot = @slot and topic = @topic and state in ('refused', 'behind') and coalesce(sha256(key), '') = coalesce(sha256(k.key), '') offset 0) e),
postponed as (
  update walpost.quarantine set retry_at = now() + interval '5 seconds' where id = any (array(select id from held where retry_at <= now())))
select exists (select from held);

-- name: anyUnmarked
-- anyUnmarked reports whether one of @ids is open and not marked, which means that the database has lost the mark.
-- The "|| ''" keeps the server to the primary key, as in readOpenEvents.
select exists (select from walpost.quarantine q, walpost.checkpoint c
                where c.slot = @slot and c.epoch = @epoch and q.slot || '' = @slot and q.id = any (@ids) and q.id <> all (c.releasing)
                  and q.state in ('refused', 'behind', 'topic'));

-- name: markPublished
-- markPublished resolves released events and ends their release in the same statement. Only a replacement keeps its value and headers.
-- An event that only waited for its topic is deleted if no stream can bring it again, except the newest, which lacksLastWrites needs.
with marked as (select unnest(releasing) as id from walpost.checkpoint where slot = @slot and epoch = @epoch),
claim as (
  update walpost.checkpoint set releasing = array(select unnest(releasing) except select unnest(@ids::bigint[])),
         {{KeepOrigin()}}
   where slot = @slot and epoch = @epoch returning slot, lsn),
published as (
  select q.id, q.state = 'topic' and q.resolved_by is null and q.commit_lsn > '0/0' and q.commit_lsn < claim.lsn
               and q.id < (select max(i) from unnest(@ids::bigint[]) i) as obsolete
    from walpost.quarantine q, claim
   where q.slot = claim.slot and q.id = any (@ids) and q.id in (select id from marked) and q.state in ('refused', 'behind', 'topic')),
deleted as (delete from walpost.quarantine q using published p where q.id = any (@ids) and q.id = p.id and p.obsolete)
update walpost.quarantine q set state = 'published', retry_at = null, resolved_at = now(), resolved_because = coalesce(resolved_because, @because),
       value = case when resolved_by is not null and not is_row then value end, value_bytes = null, value_sha256 = null,
       headers = case when resolved_by is not null and not is_row and value_sha256 is null then headers else '[]' end
  from published p where q.id = any (@ids) and q.id = p.id and not p.obsolete;

-- name: readNewestPublished
-- readNewestPublished returns the highest of @ids that is stored as published, or else @otherwise.
select coalesce(max(id), @otherwise) from walpost.quarantine where id = any (@ids) and state = 'published';

-- name: markFound
-- markFound resolves events that are in Kafka although no release was recorded. It keeps what markPublished keeps.
update walpost.quarantine set state = 'published', retry_at = null, resolved_at = now(), resolved_because = 'found in Kafka',
       value = case when resolved_by is not null and not is_row then value end, value_bytes = null, value_sha256 = null,
       headers = case when resolved_by is not null and not is_row and value_sha256 is null then headers else '[]' end
 where slot = @slot and id = any (@ids) and state in ('refused', 'behind', 'topic');

-- name: markUnreleased
-- markUnreleased ends a failed release, and schedules the next one for the events that had a time and for the oldest, which the others
-- follow. The delay doubles with each attempt, up to 12 times @seconds, so that many failing events do not starve the others.
with claim as (
  update walpost.checkpoint set releasing = array(select unnest(releasing) except select unnest(@ids::bigint[])),
         {{KeepOrigin()}}
   where slot = @slot and epoch = @epoch returning slot)
update walpost.quarantine q set
       retry_at = case when @seconds::float8 >= 0 then now() + @seconds::float8 * least(2 ^ (least(attempts, 9) - 1), 12) * interval '1 second' end,
       attempts = attempts + case when @seconds::float8 > 0 then 1 else 0 end
  from claim
 where q.slot = claim.slot and q.id = any (@ids) and q.state in ('refused', 'behind', 'topic')
   and q.id in (select unnest(releasing) from walpost.checkpoint where slot = @slot)
   and (q.retry_at is not null or @seconds::float8 >= 0 and q.id = (select min(i) from unnest(@ids::bigint[]) i));

-- name: markNotTried
-- markNotTried ends a release whose events were not even sent, and stores why. @head, unless it is 0, becomes the refused event that the
-- others wait for. Events that wait for a partition get no time: they are retried when it is back.
with claim as (
  update walpost.checkpoint set releasing = array(select unnest(releasing) except select unnest(@ids::bigint[])),
         {{KeepOrigin()}}
   where slot = @slot and epoch = @epoch returning slot)
update walpost.quarantine q set attempts = attempts + 1,
       state = case when id = @head then 'refused' else state end, reason = case when id = @head then 'partition_unavailable' else reason end,
       refusal = case when id = @head then @why::text::jsonb else refusal end,
       obstacle = case when id = @head then null when state = 'behind' then obstacle else @why::text::jsonb end,
       retry_at = case when state <> 'behind' and reason <> 'partition_unavailable'
                       then now() + 5 * least(2 ^ (least(attempts, 9) - 1), 12) * interval '1 second' end
  from claim
 where q.slot = claim.slot and id = any (@ids) and q.state in ('refused', 'behind', 'topic')
   and q.id in (select unnest(releasing) from walpost.checkpoint where slot = @slot);

-- name: schedulePartitionEvents
-- schedulePartitionEvents makes a topic's events due that were refused by an unavailable partition: a random sample of @most, or all if that is 0.
update walpost.quarantine set retry_at = now()
 where exists (select from walpost.checkpoint c where c.slot = @slot and c.epoch = @epoch) and id in (
   select id from walpost.quarantine
    where slot = @slot and topic = @topic and state = 'refused' and reason = 'partition_unavailable'
      and id not in (select unnest(releasing) from walpost.checkpoint where slot = @slot)
    order by case when @most > 0 then random() else id end limit nullif(@most, 0));

-- name: checkInterruptedRelease
-- checkInterruptedRelease reports whether clearReleasing and scheduleUnblocked have anything to do.
select exists (select from walpost.checkpoint where slot = @slot and epoch = @epoch and releasing <> '{}') as marked,
       exists (select from walpost.quarantine where slot = @slot and state in ('refused', 'behind')) as blocked;

-- name: clearReleasing
-- clearReleasing abandons a release. Its events are due as before.
update walpost.checkpoint set releasing = '{}', {{KeepOrigin()}}
 where slot = @slot and epoch = @epoch and releasing <> '{}';

-- name: scheduleUnblocked
-- scheduleUnblocked makes each blocked event due that has become the oldest open one of its key, even if a failed release has
-- postponed it: an operator's retry selects only refused events.
with heads as materialized (
  select min(id) as id from walpost.quarantine where slot = @slot and state in ('refused', 'behind') group by topic, coalesce(sha256(key), ''))
update walpost.quarantine q set retry_at = now() from heads where q.id = heads.id and q.state = 'behind' and (q.retry_at is null or q.retry_at > now());

-- name: deleteOldPublished
-- deleteOldPublished deletes events that were published a week ago and precede the checkpoint, so that no stream brings them again.
-- Operators' decisions stay.
delete from walpost.quarantine
 where slot = @slot and state = 'published' and resolved_by is null and resolved_at < now() - interval '7 days'
   and commit_lsn < (select c.lsn from walpost.checkpoint c where c.slot = @slot and c.epoch = @epoch);
