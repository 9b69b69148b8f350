package stored

import (
	"fmt"
	"strings"
)

// FormatProducer returns an entry of checkpoint.producers: "id/epoch".
func FormatProducer(id int64, epoch int16) string { return fmt.Sprintf("%d/%d", id, epoch) }

// ParseProducer decodes an entry of checkpoint.producers.
func ParseProducer(entry string) (id int64, epoch int16, err error) {
	if _, err := fmt.Sscanf(entry, "%d/%d", &id, &epoch); err != nil {
		return 0, 0, fmt.Errorf("producer %q: %w", entry, err)
	}
	return id, epoch, nil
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
	if _, err := fmt.Sscanf(entries[len(entries)-1], "%d/%d/%d", new(int64), new(int16), &bytes); err != nil {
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
