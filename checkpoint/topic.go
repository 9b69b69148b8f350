package checkpoint

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg/stored"
)

// TopicChange is when a relay of a slot began with another topic template than the one before it.
type TopicChange struct {
	From, To string
	At       time.Time
}

// The column topic has the template; and the one before and the time, once it has changed. What
// changes before anything is published is no change.
const noteTopic = `
update walpost.checkpoint set ` + setWrittenBy + `,
  topic = case when lsn = '0/0' or topic = '{}' then array[$2::text] else array[$2::text, topic[1], to_char(now() at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"')] end
 where slot = $1 and topic[1] is distinct from $2::text
returning topic`

const readTopic = `select array(select jsonb_array_elements_text(to_jsonb(c) -> 'topic')) from walpost.checkpoint c where slot = $1`

// addTopic is for tables of an older release.
const addTopic = `alter table walpost.checkpoint
  add column if not exists topic text[] not null default '{}'`

func topicChange(row pgx.Row) (*TopicChange, error) {
	var topic []string
	if err := row.Scan(&topic); err != nil || len(topic) < 3 {
		if errors.Is(err, pgx.ErrNoRows) {
			err = nil
		}
		return nil, err
	}
	at, err := time.Parse(time.RFC3339, topic[2])
	return &TopicChange{From: topic[1], To: topic[0], At: at}, err
}

// NoteTopic keeps the template of the relay that has the slot. It gives the change, if it is one.
func (s *Store) NoteTopic(ctx context.Context, template string) (change *TopicChange, err error) {
	err = s.do(ctx, "record the topics", func(conn *pgx.Conn) error {
		change, err = topicChange(conn.QueryRow(ctx, noteTopic, s.slot, template))
		return err
	})
	return change, err
}

// LastTopicChange is nil where there was none.
func LastTopicChange(ctx context.Context, conn *pgx.Conn, slot string) (*TopicChange, error) {
	change, err := topicChange(conn.QueryRow(ctx, readTopic, slot))
	return change, noStore(err)
}

// LastTopic is the template of the last relay of a slot; empty: no relay has noted one.
func LastTopic(ctx context.Context, conn *pgx.Conn, slot string) (string, error) {
	var topic []string
	err := conn.QueryRow(ctx, readTopic, slot).Scan(&topic)
	if errors.Is(err, pgx.ErrNoRows) || err == nil && len(topic) == 0 {
		return "", nil
	}
	if err != nil {
		return "", noStore(err)
	}
	return topic[0], nil
}

// LastTopic is the function of that name for the store's slot.
func (s *Store) LastTopic(ctx context.Context) (template string, err error) {
	err = s.do(ctx, "read the last topic template", func(conn *pgx.Conn) error {
		template, err = LastTopic(ctx, conn, s.slot)
		return err
	})
	return template, err
}

// misnamedSQL finds the missing topics of the last template, where that has taken the place of another one. Where that one is back, it also finds
// topics that topics.allow lacks. Events that an operator has moved are where they belong.
const misnamedSQL = `
select distinct q.topic from walpost.checkpoint c join walpost.quarantine q using (slot)
 where slot = $1 and c.topic[1] <> $2::text and q.noted_at >= c.topic[3]::timestamptz
   and q.resolved_by is null and (q.state = 'topic' and q.reason in ('UNKNOWN_TOPIC_OR_PARTITION', 'TOPIC_AUTHORIZATION_FAILED')
        or q.state = 'refused' and q.reason = 'not_mappable' and q.topic <> '' and c.topic[2] = $2)
 order by 1 limit $3`

// Misnamed is for a relay with another template than the last one. It gives the topics in quarantine that a mistake in the
// last template may have named: that template was new, and these topics were refused since.
func (s *Store) Misnamed(ctx context.Context, template string) (topics []string, err error) {
	err = s.do(ctx, "check for events of the previous topic template", func(conn *pgx.Conn) error {
		rows, err := conn.Query(ctx, misnamedSQL, s.slot, template, ListedTopics)
		if err == nil {
			topics, err = pgx.CollectRows(rows, pgx.RowTo[string])
		}
		return err
	})
	return topics, err
}

// Relays record their routing in walpost.operator_log. An entry's arguments are the names and values, alternating,
// that differ from earlier entries. Its plan describes the changes, and its outcome says whether they were announced.

// RoutingChange is a change that sends a key's later events to another topic or partition.
type RoutingChange struct {
	At   time.Time
	Text string
}

const readRouting = `
select arguments[i], arguments[i + 1] from walpost.operator_log, generate_series(1, cardinality(arguments) - 1, 2) i
 where slot = $1 and command = 'walpost run' order by id`

// A change before the first write to Kafka moves no key.
const logRouting = `
insert into walpost.operator_log (run, slot, operator, command, arguments, reason, plan, outcome)
values ($2, $1, 'instance ' || $2::text, 'walpost run', $3, '', $4, case
  when cardinality($4::text[]) = 0 or not exists (select from walpost.checkpoint_offset where slot = $1) then 'routing recorded'
  when exists (select from walpost.maintenance where slot = $1 and until > now()) then 'routing changed during maintenance'
  else 'routing changed' end)`

const readRoutingChanges = `
select at, unnest(plan) from walpost.operator_log
 where slot = $1 and command = 'walpost run' and outcome = 'routing changed'
   and id > (select coalesce(max(id), 0) from walpost.operator_log
              where slot = $1 and command = 'walpost maintenance acknowledge' and not starts_with(outcome, $2))
 order by id`

// Routing returns the newest recorded value of each routing setting.
func (s *Store) Routing(ctx context.Context) (map[string]string, error) {
	routing := map[string]string{}
	return routing, s.do(ctx, "read the routing", func(conn *pgx.Conn) error {
		var name, value string
		rows, _ := conn.Query(ctx, readRouting, s.slot)
		_, err := pgx.ForEachRow(rows, []any{&name, &value}, func() error {
			routing[name] = value
			return nil
		})
		return err
	})
}

// LogRouting records an instance's new routing settings, and the descriptions of those that replace another value.
func (s *Store) LogRouting(ctx context.Context, instance string, settings map[string]string, changes []string) error {
	pairs := []string{}
	for name, value := range settings {
		pairs = append(pairs, name, value)
	}
	return s.do(ctx, "record the routing", func(conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, logRouting, s.slot, instance, pairs, append([]string{}, changes...))
		return err
	})
}

// RoutingChanges returns the changes that were neither announced nor acknowledged, the oldest first.
func RoutingChanges(ctx context.Context, conn *pgx.Conn, slot string) ([]RoutingChange, error) {
	rows, _ := conn.Query(ctx, readRoutingChanges, slot, stored.OperationFailed)
	changes, err := pgx.CollectRows(rows, pgx.RowToStructByPos[RoutingChange])
	return changes, noStore(err)
}

// MissingTopic, followed by the name of a topic, is an entry of Checkpoint.InVain: the relay has found that topic deleted.
const MissingTopic = stored.DeletedTopicPrefix

// MissingTopics are the topics that the last relay has found deleted.
func (c *Checkpoint) MissingTopics() (topics []string) {
	return stored.ParseInVain(c.InVain).DeletedTopics
}

// DeletedTopicsSQL gives slot and topic of those among them that had records. Kafka lacks their events.
const DeletedTopicsSQL = `
select distinct o.slot, o.topic from walpost.checkpoint c join walpost.checkpoint_offset o using (slot)
 where o.log_offset > 0 and '` + MissingTopic + `' || o.topic = any (c.in_vain)`

// ReadDeletedTopics gives the topics of a slot that had records, and that its relay has found deleted.
func ReadDeletedTopics(ctx context.Context, conn *pgx.Conn, slot string) ([]string, error) {
	rows, _ := conn.Query(ctx, "select topic from ("+DeletedTopicsSQL+") d where slot = $1 order by 1", slot)
	topics, err := pgx.CollectRows(rows, pgx.RowTo[string])
	return topics, noStore(err)
}

// topic_id is the id of the Kafka cluster, a space, and the id that the topic had there when it had records. It is
// null until a relay has asked, and again after a loss: the gap tells of that one.
const addTopicID = `alter table walpost.checkpoint_offset
  add column if not exists topic_id text`

// topicIDInCluster is a partition's topic id if that is of cluster $2, and else null.
var topicIDInCluster = stored.TopicIDInSQL("topic_id", "$2::text")

// lacksID is a condition on the offsets of slot $1 in cluster $2. An empty topic may be made anew without a loss.
var lacksID = `slot = $1 and log_offset > 0 and ` + topicIDInCluster + ` is null`

// TopicsWithoutID are the topics with records whose ids in that Kafka cluster are not kept yet.
func (s *Store) TopicsWithoutID(ctx context.Context, cluster string) (names []string, err error) {
	err = s.do(ctx, "check for topics without an id", func(conn *pgx.Conn) error {
		return conn.QueryRow(ctx, `select array(select distinct topic from walpost.checkpoint_offset where `+lacksID+`)`, s.slot, cluster).Scan(&names)
	})
	return names, err
}

// TopicIDs are the ids that are kept for that Kafka cluster, by the names of the topics.
func (s *Store) TopicIDs(ctx context.Context, cluster string) (ids map[string]string, err error) {
	err = s.do(ctx, "read the topic ids", func(conn *pgx.Conn) error {
		return conn.QueryRow(ctx, `select jsonb_object_agg(topic, `+topicIDInCluster+`) from walpost.checkpoint_offset
			where slot = $1 and `+topicIDInCluster+` is not null`, s.slot, cluster).Scan(&ids)
	})
	return ids, err
}

// keepIDsSQL gives a partition that is new the id that its topic has here already: the topic may have been made anew unseen.
var keepIDsSQL = `
update walpost.checkpoint_offset o set topic_id = coalesce(
         (select min(topic_id) from walpost.checkpoint_offset where slot = $1 and topic = o.topic and ` + topicIDInCluster + ` is not null),
         ` + stored.TopicIDSQL("$2::text", "g.id") + `)
  from unnest($4::text[], $5::text[]) as g (name, id)
 where topic = g.name and ` + lacksID + ` and exists (select from walpost.checkpoint c where c.slot = $1 and c.epoch = $3 and c.kafka_cluster = $2)`

// KeepTopicIDs keeps them for Checkpoint.TopicIDs. It replaces none.
func (s *Store) KeepTopicIDs(ctx context.Context, cluster string, ids map[string]string) error {
	names := slices.Collect(maps.Keys(ids))
	return s.do(ctx, "save the topic ids", func(conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, keepIDsSQL, s.slot, cluster, s.epoch, names, column(names, func(name *string) string { return ids[*name] }))
		return err
	})
}

// forgetTopicIDs comes after the gap of these partitions is durable. Else the next relay would find the same loss again.
func (s *Store) forgetTopicIDs(ctx context.Context, conn *pgx.Conn, lost map[Partition]int64) error {
	if len(lost) == 0 {
		return nil
	}
	names := column(slices.Collect(maps.Keys(lost)), func(p *Partition) string { return p.Topic })
	return runIfUsable(ctx, conn, `update walpost.checkpoint_offset set topic_id = null where slot = $1 and topic = any ($2)`, s.slot, names)
}
