-- name: summarizeQuarantine
-- summarizeQuarantine returns a line for each of the @reasons most frequent pairs of reason and topic, one for all other refused events, and one
-- for the blocked events. "future" is Quarantined.TooNew.
with listed as materialized (
  select reason as listed_reason, topic as listed_topic from walpost.quarantine
   where slot = @slot and state in ('refused', 'topic') and reason <> '' group by 1, 2 order by count(*) desc, min(id) limit @reasons)
select state = 'behind' or reason = '' as blocked, coalesce(listed_reason, '') as reason, coalesce(listed_topic, '') as topic, count(*) as events,
       min(noted_at) as oldest, min(record_time) as first, max(partition) as partition, bool_or(state = 'topic') as whole_topic,
       coalesce(max(coalesce(length(value), value_bytes, 0) + coalesce(length(key), 0) + length(headers::text)) filter (where state = 'refused'), 0) as largest,
       bool_or(record_time > noted_at - interval '1 minute') as future,
       coalesce(min(detail) filter (where {{stored.NotTried(detail)}}), min(nullif(detail, '')), '') as detail,
       coalesce(min(case when retry_at is not null then greatest(retry_at, now()) end), '0001-01-01 00:00+00') as retry_at,
       coalesce(sum(coalesce(length(value), value_bytes, 0)), 0) as bytes,
       bool_and(source_table = '' and event_id = '' and not is_row) as unasked, count(*) filter (where source_table = '') as messages,
       coalesce(sum(length(value)) filter (where source_table = ''), 0) as message_bytes,
       exists (select from walpost.checkpoint_offset where slot = @slot) as has_offsets
  from walpost.quarantine left join listed on listed_reason = reason and listed_topic = topic and state <> 'behind'
 where slot = @slot and state in ('refused', 'behind', 'topic') group by 1, 2, 3 order by 4 desc, 2, 3;

-- name: countQuarantinedTopics
-- countQuarantinedTopics counts the topics and the refused events of each reason.
select reason, count(*) as topics, sum(events)::bigint as events, min(oldest) as oldest
  from (select reason, count(*) as events, min(noted_at) as oldest from walpost.quarantine
         where slot = @slot and state in ('refused', 'topic') and reason <> '' and topic <> '' group by reason, topic) by_topic
 group by reason;

-- name: sumPieces
-- sumPieces returns the stored size of the pieces, except those of discarded rows that an operator can still retry.
-- message_bytes is the part of it that came from no table.
select coalesce(sum(pg_column_size(data)), 0)::bigint as bytes,
       coalesce(sum(pg_column_size(data)) filter (where (commit_lsn, ordinal) in (
         select commit_lsn, ordinal from walpost.quarantine where slot = @slot and is_row and source_table = '' and state = 'refused')), 0)::bigint as message_bytes
  from walpost.quarantine_part p
 where slot = @slot and not exists (
         select from walpost.quarantine q where q.slot = p.slot and q.commit_lsn = p.commit_lsn and q.ordinal = p.ordinal
            and q.state = 'discarded' and q.is_row and q.reason <> 'row_too_large');

-- name: listQuarantinedTopics
-- listQuarantinedTopics returns a page of the topics that are quarantined as a whole.
select distinct topic from walpost.quarantine where slot = @slot and state = 'topic' and topic > @after order by 1 limit @limit;

-- name: listTopicsWithUnavailablePartition
-- listTopicsWithUnavailablePartition returns the topics with events that wait for a partition and are not due.
select distinct topic from walpost.quarantine
 where slot = @slot and state = 'refused' and reason = 'partition_unavailable' and (retry_at is null or retry_at > now())
   and id not in (select unnest(releasing) from walpost.checkpoint where slot = @slot);

-- name: listLargestBlocked
-- listLargestBlocked returns the approximate record size of each topic's largest blocked event.
select topic, max(coalesce(length(value), value_bytes, 0) + coalesce(length(key), 0) + length(headers::text)) as bytes
  from walpost.quarantine where slot = @slot and state = 'behind' group by 1;

-- name: countAboutToBePublished
-- countAboutToBePublished counts the events of each key or topic that is due, is being released, or begins with an event that nothing blocks.
-- Between two steps of a topic's release nothing is due, but an event was published a moment ago.
select coalesce(sum(n), 0)::bigint from (
  select count(*) as n,
         bool_or(retry_at <= now() or id in (select unnest(releasing) from walpost.checkpoint where slot = @slot))
           or min(id) = min(id) filter (where state = 'behind')
           or state = 'topic' and topic in (select topic from walpost.quarantine
                                             where slot = @slot and state = 'published' and resolved_at > now() - interval '5 seconds') as moving
    from walpost.quarantine where slot = @slot and state in ('refused', 'behind', 'topic')
   group by topic, state = 'topic', case when state <> 'topic' then coalesce(sha256(key), '') end) g
 where moving;
