package checkpoint

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg/stored"
)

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
