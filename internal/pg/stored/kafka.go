package stored

import (
	"fmt"
	"strings"
)

// Producer is an entry of checkpoint.producers: "id/epoch".
type Producer struct {
	ID    int64
	Epoch int16
}

// String returns the entry.
func (p Producer) String() string { return fmt.Sprintf("%d/%d", p.ID, p.Epoch) }

// ParseProducer decodes an entry.
func ParseProducer(entry string) (p Producer, err error) {
	if _, err := fmt.Sscanf(entry, "%d/%d", &p.ID, &p.Epoch); err != nil {
		return Producer{}, fmt.Errorf("producer %q: %w", entry, err)
	}
	return p, nil
}

// WithInFlight appends a relay's in-flight bytes to the last entry of checkpoint.producers, as "id/epoch/bytes". The suffix
// is optional. Every save replaces the column, so the suffix never describes the records of another relay.
func WithInFlight(entries []string, bytes int64) []string {
	if len(entries) > 0 && bytes > 0 {
		entries[len(entries)-1] += fmt.Sprintf("/%d", bytes)
	}
	return entries
}

// ParseInFlight returns the bytes that WithInFlight has appended, or zero.
func ParseInFlight(entries []string) (bytes int64) {
	if len(entries) == 0 {
		return 0
	}
	var p Producer
	if _, err := fmt.Sscanf(entries[len(entries)-1], "%d/%d/%d", &p.ID, &p.Epoch, &bytes); err != nil {
		return 0
	}
	return max(bytes, 0)
}

// TopicID is checkpoint_offset.topic_id: the id of a Kafka cluster, a space, and the topic's id in that cluster.
type TopicID string

// In returns the topic's id, if it is of the given cluster.
func (t TopicID) In(cluster string) (id string, ok bool) {
	if id, ok := strings.CutPrefix(string(t), cluster+" "); ok {
		return id, true
	}
	return "", false
}

// TopicIDInSQL is the result of In, or null.
func TopicIDInSQL(topicID, cluster string) string {
	return `case when starts_with(` + topicID + `, ` + cluster + ` || ' ') then substr(` + topicID + `, length(` + cluster + `) + 2) end`
}

// TopicIDSQL is the TopicID of a cluster and a topic's id.
func TopicIDSQL(cluster, id string) string { return cluster + ` || ' ' || ` + id }
