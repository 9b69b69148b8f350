-- name: saveTemplate
-- saveTemplate stores the topic template if it has changed, and returns the new value. A change before the first event leaves no history.
update walpost.checkpoint set {{KeepOrigin()}},
       topic = case when lsn = '0/0' or topic = '{}' then array[@template::text]
                    else array[@template::text, topic[1], to_char(now() at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"')] end
 where slot = @slot and topic[1] is distinct from @template::text
returning topic;

-- name: readTemplate
-- readTemplate returns the column topic.
select topic from walpost.checkpoint where slot = @slot;

-- name: listMisnamedTopics
-- listMisnamedTopics returns the missing or forbidden topics of the events that were quarantined under the last template, if that
-- replaced another and is not @template. If @template is the one that it replaced, topics outside topics.allow count too. Events
-- that an operator has changed do not.
select distinct q.topic from walpost.checkpoint c join walpost.quarantine q using (slot)
 where slot = @slot and c.topic[1] <> @template::text and q.noted_at >= c.topic[3]::timestamptz and q.resolved_by is null
   and (q.state = 'topic' and q.reason in ('UNKNOWN_TOPIC_OR_PARTITION', 'TOPIC_AUTHORIZATION_FAILED')
     or q.state = 'refused' and q.reason = 'not_mappable' and q.topic <> '' and c.topic[2] = @template)
 order by 1 limit @limit;

-- name: readRouting
-- readRouting returns every routing setting that relays have logged, the oldest first.
select arguments[i] as name, arguments[i + 1] as value from walpost.operator_log, generate_series(1, cardinality(arguments) - 1, 2) i
 where slot = @slot and command = 'walpost run' order by id;

-- name: logRouting
-- logRouting logs changed routing settings, and whether the change was announced. A change before the first write to Kafka moves no key.
insert into walpost.operator_log (run, slot, operator, command, arguments, reason, plan, outcome)
values (@instance, @slot, 'instance ' || @instance::text, 'walpost run', @settings, '', @changes, case
  when cardinality(@changes::text[]) = 0 or not exists (select from walpost.checkpoint_offset where slot = @slot) then 'routing recorded'
  when exists (select from walpost.maintenance where slot = @slot and until > now()) then 'routing changed during maintenance'
  else 'routing changed' end);

-- name: listRoutingChanges
-- listRoutingChanges returns the unannounced changes since the last successful "maintenance acknowledge".
select at, unnest(plan) as text from walpost.operator_log
 where slot = @slot and command = 'walpost run' and outcome = 'routing changed'
   and id > (select coalesce(max(id), 0) from walpost.operator_log
              where slot = @slot and command = 'walpost maintenance acknowledge' and not starts_with(outcome, @failed))
 order by id;

-- name: listWrittenTopics
-- listWrittenTopics returns the topics that have offsets.
select distinct topic from walpost.checkpoint_offset where slot = @slot;

-- name: listDeletedTopics
-- listDeletedTopics returns the topics that had records, and that the relay found deleted.
select topic from ({{DeletedTopicsSQL()}}) d where slot = @slot order by 1;

-- name: listTopicsWithoutID
-- listTopicsWithoutID returns the topics that have records and no id in @cluster. An empty topic needs none: recreating it loses nothing.
select distinct topic from walpost.checkpoint_offset where slot = @slot and log_offset > 0 and {{stored.TopicIDIn(topic_id, @cluster::text)}} is null;

-- name: readTopicIDs
-- readTopicIDs returns the topics' ids in @cluster as a JSON object.
select jsonb_object_agg(topic, {{stored.TopicIDIn(topic_id, @cluster::text)}}) from walpost.checkpoint_offset
 where slot = @slot and {{stored.TopicIDIn(topic_id, @cluster::text)}} is not null;

-- name: saveTopicIDs
-- saveTopicIDs gives an id to the partitions that lack one. An id that the topic already has here wins, because the topic may have
-- been recreated unnoticed.
update walpost.checkpoint_offset o set topic_id = coalesce(
         (select min(topic_id) from walpost.checkpoint_offset
           where slot = @slot and topic = o.topic and {{stored.TopicIDIn(topic_id, @cluster::text)}} is not null),
         {{stored.TopicID(@cluster::text, g.id)}})
  from unnest(@topics::text[], @ids::text[]) as g (name, id)
 where slot = @slot and topic = g.name and log_offset > 0 and {{stored.TopicIDIn(topic_id, @cluster::text)}} is null
   and exists (select from walpost.checkpoint c where c.slot = @slot and c.epoch = @epoch and c.kafka_cluster = @cluster);

-- name: forgetTopicIDs
-- forgetTopicIDs clears the ids of some topics.
update walpost.checkpoint_offset set topic_id = null, last_write = null where slot = @slot and topic = any (@topics);
