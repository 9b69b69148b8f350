package diagnose

import (
	"slices"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/words"
)

// NotCompared says which topics the list of Kafka-only events does not cover, or returns "". The list is sorted by topic.
func NotCompared(list []checkpoint.KafkaOnly) string {
	if SearchPending(list) {
		return "the database may have been restored, and the relay has yet to check the topics that its checkpoint lacks for lost events"
	}
	var topics []string
	for _, e := range list {
		if e.Topic != "" && e.Events == 0 {
			topics = append(topics, e.Topic)
		}
	}
	if topics == nil {
		return ""
	}
	return "these topics match the routing but were not compared, because they have records of unknown producers or could not be read: " + words.FirstNames(slices.Compact(topics))
}

// SearchPending reports whether the relay has yet to search the topics that are newer than a restored checkpoint.
// A search that follows an ordinary restart or a dropped slot counts only once lost events are known.
func SearchPending(list []checkpoint.KafkaOnly) bool {
	hasLost := slices.ContainsFunc(list, func(e checkpoint.KafkaOnly) bool { return e.Events > 0 })
	return slices.ContainsFunc(list, func(e checkpoint.KafkaOnly) bool { return e.Topic == "" && (e.Uncertain || hasLost) })
}
