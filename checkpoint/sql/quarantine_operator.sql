-- The parameters @numbers, @topic, @reason and @after are the fields of a Selection.

-- name: prepareOperatorChange
-- prepareOperatorChange bounds the wait for locks, unless the session does, and turns nested loops off as disableNestedLoops does.
select set_config('lock_timeout', '30s', true) where current_setting('lock_timeout') = '0';
set local enable_nestloop = off;

-- name: lockQuarantine
-- lockQuarantine keeps the relay from starting a release until the transaction ends. It is a statement of its own, so that the next one
-- sees the releases that began before.
select pg_advisory_xact_lock(hashtextextended(@lock::text, 0));

-- name: countSelected
-- countSelected counts the selected events, and those that they block.
select count(*) filter (where selected) as events, count(*) filter (where state = 'behind' and id > first) as behind from (
  select id, state, selected, min(id) filter (where selected) over (partition by topic, hash) as first from (
    select id, state, topic, coalesce(sha256(key), '') as hash,
           state in ('refused', 'topic') and id > @after and (@numbers::bigint[] is null or coalesce(number, id) = any (@numbers))
             and (@topic::text is null or topic = @topic) and (@reason = '' or reason = @reason) as selected
      from walpost.quarantine where slot = @slot and state in ('refused', 'behind', 'topic')) open_events) q;

-- name: countSelectedReleasing
-- countSelectedReleasing counts the selected events that are being released.
select count(*) from walpost.quarantine
 where slot = @slot and state in ('refused', 'topic') and id > @after and (@numbers::bigint[] is null or coalesce(number, id) = any (@numbers))
   and (@topic::text is null or topic = @topic) and (@reason = '' or reason = @reason)
   and id in (select unnest(releasing) from walpost.checkpoint where slot = @slot);

-- name: isReleasing
-- isReleasing reports whether an event is being released.
select exists (select from walpost.checkpoint where slot = @slot and @id::bigint = any (releasing));

-- name: countBlockedBy
-- countBlockedBy counts the later open events of an event's key.
select count(*) from walpost.quarantine
 where slot = @slot and topic = @topic and topic <> '' and state in ('refused', 'behind')
   and coalesce(sha256(key), '') = coalesce(sha256(@key::bytea), '') and id > @id;

-- name: findBlocker
-- findBlocker returns the number of the oldest refused event that precedes an event of its key, or 0.
select coalesce((select coalesce(number, id) from walpost.quarantine
                  where slot = @slot and topic = @topic and state in ('refused', 'topic')
                    and coalesce(sha256(key), '') = coalesce(sha256(@key::bytea), '') and id < @id order by id limit 1), 0);

-- name: countRevivable
-- countRevivable counts the events that retryEvents would revive, and returns their topics.
select count(*) as events, array_agg(distinct topic) filter (where topic <> '') as topics from walpost.quarantine
 where slot = @slot and id > @after and coalesce(number, id) = any (@numbers::bigint[])
   and (@topic::text is null or topic = @topic) and (@reason = '' or reason = @reason)
   and (state = 'discarded' and (resolved_by is not null or resolved_because = 'it is of the database that this is a copy of')
          and not (is_row and reason = 'row_too_large')
     or state in ('refused', 'topic') and reason = 'newer_in_kafka' and id not in (select unnest(releasing) from walpost.checkpoint where slot = @slot));

-- name: retryEvents
-- retryEvents makes the selected events due, and returns the numbers of those that will show the outcome. Of a quarantined topic it marks
-- only the oldest event, which the others follow.
with selected as materialized (
  select id, topic, state from walpost.quarantine
   where slot = @slot and state in ('refused', 'topic') and id > @after and (@numbers::bigint[] is null or coalesce(number, id) = any (@numbers))
     and (@topic::text is null or topic = @topic) and (@reason = '' or reason = @reason)
     and reason <> 'newer_in_kafka' and id not in (select unnest(releasing) from walpost.checkpoint where slot = @slot)),
-- An event that was discarded, or may have been, is revived only by its number, and gets a header that says so. That includes the events
-- that a clone left to its original, but not a row that was too large to keep. An overtaken event becomes blocked, because an older one of
-- its key may still await a decision.
revived as (
  update walpost.quarantine set state = case when reason = 'newer_in_kafka' then 'behind' else 'refused' end,
         reason = case when reason = 'newer_in_kafka' then '' else reason end,
         (refusal, obstacle) = (select refusal, obstacle where reason <> 'newer_in_kafka'),
         retry_at = case when reason <> 'newer_in_kafka' then 'epoch'::timestamptz end, resolved_at = null, resolved_by = session_user,
         resolved_because = case when state = 'discarded' then 'it was discarded before: ' || coalesce(resolved_because, '') else 'it may have been discarded before' end,
         headers = headers || jsonb_build_array(jsonb_build_object(
           'name', 'walpost-discarded', 'text', to_char(coalesce(resolved_at, now()) at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"')))
   where slot = @slot and id > @after and coalesce(number, id) = any (@numbers::bigint[])
     and (@topic::text is null or topic = @topic) and (@reason = '' or reason = @reason)
     and (state = 'discarded' and (resolved_by is not null or resolved_because = 'it is of the database that this is a copy of')
            and not (is_row and reason = 'row_too_large')
       or state in ('refused', 'topic') and reason = 'newer_in_kafka' and id not in (select unnest(releasing) from walpost.checkpoint where slot = @slot))
  returning coalesce(number, id) as number),
scheduled as (
  update walpost.quarantine set retry_at = 'epoch'
   where id in (select id from selected where state = 'refused' union all select min(id) from selected where state = 'topic' group by topic)
  returning coalesce(number, id) as number)
select number from revived union all select number from scheduled;

-- name: discardEvents
-- discardEvents resolves the selected events without publishing them, and returns their numbers.
update walpost.quarantine set state = 'discarded', retry_at = null, resolved_at = now(), resolved_by = session_user, resolved_because = @because
 where slot = @slot and state in ('refused', 'topic') and id > @after and (@numbers::bigint[] is null or coalesce(number, id) = any (@numbers))
   and (@topic::text is null or topic = @topic) and (@reason = '' or reason = @reason)
   and id not in (select unnest(releasing) from walpost.checkpoint where slot = @slot)
returning coalesce(number, id);

-- name: replaceEvents
-- replaceEvents changes refused events, adds a header with the hash of the original value, and returns their numbers. An event becomes
-- due, or blocked if it was overtaken or if it has a new payload and an older event of its key is refused. Discarding the refused events
-- then spares it.
update walpost.quarantine q set topic = g.topic, partition = g.partition, key = g.key, record_time = g.record_time, is_row = false,
       value = case when g.new_value then g.value else q.value end,
       value_bytes = case when not g.new_value then q.value_bytes end, value_sha256 = case when not g.new_value then q.value_sha256 end,
       reason = case when q.reason = 'newer_in_kafka' then '' else q.reason end,
       (state, refusal, obstacle, retry_at) = (
         select case when blocked then 'behind' else 'refused' end, case when not blocked then q.refusal end, case when not blocked then q.obstacle end,
                case when not blocked then 'epoch'::timestamptz end
           from (select q.reason = 'newer_in_kafka' or g.new_value and not q.is_row and exists (
                          select from walpost.quarantine o where o.slot = q.slot and o.topic = g.topic and o.state = 'refused'
                             and coalesce(sha256(o.key), '') = coalesce(sha256(g.key), '') and o.id < q.id)) w (blocked)),
       resolved_by = session_user, resolved_because = @because,
       headers = g.headers::jsonb || jsonb_build_array(jsonb_build_object(
         'name', 'walpost-replaced', 'text', encode(coalesce(q.value_sha256, sha256(coalesce(q.value, ''))), 'hex')))
  from (select unnest(@ids::bigint[]) as id, unnest(@topic::text[]) as topic, unnest(@partition::integer[]) as partition, unnest(@key::bytea[]) as key,
               unnest(@value::bytea[]) as value, unnest(@new_value::boolean[]) as new_value, unnest(@headers::text[]) as headers,
               unnest(@record_time::timestamptz[]) as record_time) g
 where q.slot = @slot and q.id = any (@ids) and q.id = g.id and q.state in ('refused', 'topic')
   and q.id not in (select unnest(releasing) from walpost.checkpoint where slot = @slot)
returning coalesce(q.number, q.id);

-- name: findReplacedAgain
-- findReplacedAgain returns the number of one of the events that has been replaced more often than its entry of @times, or 0.
select coalesce(min(known.number), 0)
  from walpost.quarantine q join unnest(@numbers::bigint[], @times::integer[]) known (number, times) on known.number = coalesce(q.number, q.id)
 where q.slot = @slot and coalesce(q.number, q.id) = any (@numbers)
   and (select count(*) from jsonb_array_elements(q.headers) header where header ->> 'name' = 'walpost-replaced') > known.times;

-- name: readOutcome
-- readOutcome counts the events among @numbers that are not published, by what has become of them.
select count(*) filter (where releasing or due) as waiting, count(*) filter (where not releasing and not due) as refused,
       count(*) filter (where not releasing and not due and obstacle is not null) as untried,
       count(*) filter (where not releasing and not due and refusal is null and obstacle is null) as behind,
       (select count(*) from walpost.quarantine where slot = @slot and coalesce(number, id) = any (@numbers) and state = 'discarded') as discarded,
       coalesce(min(obstacle::text) filter (where not releasing), min(refusal::text) filter (where not releasing))::jsonb as latest
  from (select refusal, obstacle, coalesce(retry_at <= now(), false) as due, id in (select unnest(releasing) from walpost.checkpoint where slot = @slot) as releasing
          from walpost.quarantine where slot = @slot and coalesce(number, id) = any (@numbers) and state in ('refused', 'behind', 'topic')) open_events;
