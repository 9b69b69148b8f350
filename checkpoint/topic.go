package checkpoint

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg/stored"
)

// TopicChange is a change of a slot's topic template.
type TopicChange struct {
	From string    `json:"from"`
	To   string    `json:"to"`
	At   time.Time `json:"at"`
}

// readTopicChange returns the change in a result with the column checkpoint.topic, or nil.
func readTopicChange(ctx context.Context, conn *pgx.Conn, q query) (*TopicChange, error) {
	topic, err := oneOrZero[stored.Templates](ctx, conn, q)
	if err != nil || !topic.Changed() {
		return nil, err
	}
	from, at, err := topic.Previous()
	return &TopicChange{From: from, To: topic.Current(), At: at}, err
}

// NoteTopic stores the topic template of the relay that has the slot. It returns the change, or nil if there is none.
func (s *Store) NoteTopic(ctx context.Context, template string) (change *TopicChange, err error) {
	return fetch(ctx, s, "record the topics", func(ctx context.Context, conn *pgx.Conn) (*TopicChange, error) {
		return readTopicChange(ctx, conn, s.bind("saveTemplate", args{"template": template}))
	})
}

// LastTopicChange returns the latest change of a slot's topic template, or nil.
func LastTopicChange(ctx context.Context, conn *pgx.Conn, slot string) (*TopicChange, error) {
	return readTopicChange(ctx, conn, bind("readTemplate", args{"slot": slot}))
}

// LastTopic returns the topic template of a slot's last relay, or "".
func LastTopic(ctx context.Context, conn *pgx.Conn, slot string) (string, error) {
	topic, err := oneOrZero[stored.Templates](ctx, conn, bind("readTemplate", args{"slot": slot}))
	return topic.Current(), err
}

// LastTopic returns the topic template of the Store's last relay, or "".
func (s *Store) LastTopic(ctx context.Context) (template string, err error) {
	return fetch(ctx, s, "read the last topic template", func(ctx context.Context, conn *pgx.Conn) (string, error) { return LastTopic(ctx, conn, s.slot) })
}

// Misnamed returns the quarantined topics that a mistake in the last template may have produced: that template was new,
// the topics were refused since, and template replaces it.
func (s *Store) Misnamed(ctx context.Context, template string) (topics []string, err error) {
	return fetch(ctx, s, "check for events of the previous topic template", func(ctx context.Context, conn *pgx.Conn) ([]string, error) {
		return all[string](ctx, conn, s.bind("listMisnamedTopics", args{"template": template, "limit": ListedTopics}))
	})
}

// RoutingChange is a change that sends a key's later events to another topic or partition.
type RoutingChange struct {
	At   time.Time
	Text string
}

// Routing returns the newest logged value of each routing setting.
func (s *Store) Routing(ctx context.Context) (map[string]string, error) {
	routing := map[string]string{}
	return routing, s.do(ctx, "read the routing", func(ctx context.Context, conn *pgx.Conn) error {
		return s.bind("readRouting", nil).run(ctx, conn, visit(func(setting *struct{ Name, Value string }) error {
			routing[setting.Name] = setting.Value
			return nil
		}))
	})
}

// LogRouting logs an instance's new routing settings, with the descriptions of those that replace another value.
func (s *Store) LogRouting(ctx context.Context, instance string, settings map[string]string, changes []string) error {
	pairs := []string{}
	for name, value := range settings {
		pairs = append(pairs, name, value)
	}
	return s.do(ctx, "record the routing", func(ctx context.Context, conn *pgx.Conn) error {
		return s.bind("logRouting", args{"instance": instance, "settings": pairs, "changes": notNull(changes)}).exec(ctx, conn)
	})
}

// RoutingChanges returns the changes that were neither announced nor acknowledged, the oldest first.
func RoutingChanges(ctx context.Context, conn *pgx.Conn, slot string) ([]RoutingChange, error) {
	return all[RoutingChange](ctx, conn, bind("listRoutingChanges", args{"slot": slot, "failed": stored.OperationFailed}))
}

// WrittenTopics returns the topics that a slot's relays may have written to.
func WrittenTopics(ctx context.Context, db Executor, slot string) ([]string, error) {
	return all[string](ctx, db, bind("listWrittenTopics", args{"slot": slot}))
}

// DeletedTopicsSQL selects the slot and name of each topic that had records, and that the slot's relay found deleted.
var DeletedTopicsSQL = `select distinct o.slot, o.topic from walpost.checkpoint c join walpost.checkpoint_offset o using (slot)
 where o.log_offset > 0 and ` + stored.DeletedTopicSQL("o.topic") + ` = any (c.in_vain)`

// ReadDeletedTopics returns the topics that had records, and that a slot's relay found deleted.
func ReadDeletedTopics(ctx context.Context, conn *pgx.Conn, slot string) ([]string, error) {
	return all[string](ctx, conn, bind("listDeletedTopics", args{"slot": slot}))
}

// TopicsWithoutID returns the topics that have records and no stored id in a Kafka cluster.
func (s *Store) TopicsWithoutID(ctx context.Context, cluster string) (names []string, err error) {
	return fetch(ctx, s, "check for topics without an id", func(ctx context.Context, conn *pgx.Conn) ([]string, error) {
		return all[string](ctx, conn, s.bind("listTopicsWithoutID", args{"cluster": cluster}))
	})
}

// TopicIDs returns the stored ids in a Kafka cluster, by topic.
func (s *Store) TopicIDs(ctx context.Context, cluster string) (ids map[string]string, err error) {
	return fetch(ctx, s, "read the topic ids", func(ctx context.Context, conn *pgx.Conn) (map[string]string, error) {
		return one[map[string]string](ctx, conn, s.bind("readTopicIDs", args{"cluster": cluster}))
	})
}

// KeepTopicIDs stores ids for Checkpoint.TopicIDs. It replaces none.
func (s *Store) KeepTopicIDs(ctx context.Context, cluster string, ids map[string]string) error {
	topics := slices.Collect(maps.Keys(ids))
	return s.do(ctx, "save the topic ids", func(ctx context.Context, conn *pgx.Conn) error {
		return s.bind("saveTopicIDs", args{"cluster": cluster, "topics": topics, "ids": column(topics, func(topic *string) string { return ids[*topic] })}).exec(ctx, conn)
	})
}
