package continuity

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/slot"
)

// SlotGoneReason returns the gap reason for an error of slot.CheckSlot, or "" if the slot is neither
// missing nor invalidated.
func SlotGoneReason(cause error) string {
	switch {
	case errors.Is(cause, slot.ErrNotFound):
		return checkpoint.SlotMissing
	case errors.Is(cause, slot.ErrLost):
		return checkpoint.SlotLost
	}
	return ""
}

// AnotherKafka compares two cluster ids. A cluster without an id never counts as another one.
func AnotherKafka(before, now string) bool { return before != "" && now != "" && before != now }

// RecreatedTopics returns, sorted, the topics whose id differs from the one that the checkpoint has kept. Such a
// topic has lost its records, wherever its partitions end. A topic that lacks either id does not count.
func RecreatedTopics(kept, now map[string]string) (topics []string) {
	for name, id := range now {
		if was, known := kept[name]; known && id != was {
			topics = append(topics, name)
		}
	}
	slices.Sort(topics)
	return topics
}

// LostTopics returns the topics that have lost records according to the gaps.
func LostTopics(gaps []checkpoint.Gap) map[string]bool {
	topics := make(map[string]bool)
	for _, g := range gaps {
		if g.Reason != checkpoint.KafkaLost {
			continue
		}
		for _, partitions := range []map[checkpoint.Partition]int64{g.Offsets, g.Lost} { // as read, and as noted
			for p := range partitions {
				topics[p.Topic] = true
			}
		}
	}
	return topics
}

// NameTopics lists topics for a message, at most ten of them.
func NameTopics(topics map[string]bool) string {
	const most = 10
	names := slices.Sorted(maps.Keys(topics))
	if more := len(names) - most; more > 0 {
		names = append(names[:most], fmt.Sprintf("%d more topics", more))
	}
	return strings.Join(names, ", ")
}
