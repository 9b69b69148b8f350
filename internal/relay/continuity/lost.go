package continuity

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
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

// SlotGone returns the gap of a slot that is gone. It begins at the stored checkpoint, not at the relay's
// own position, because the server may have been restored. The next slot gives it an end.
func SlotGone(stored *checkpoint.Checkpoint, reason, detail string) checkpoint.Gap {
	return checkpoint.Gap{From: max(stored.LSN, stored.Began), Reason: reason, Detail: detail, PublishedBefore: stored.PublishedBefore}
}

// AnotherKafka compares two cluster ids. A cluster without an id never counts as another one.
func AnotherKafka(before, now string) bool { return before != "" && now != "" && before != now }

// KafkaMoved returns the gap for everything published to an earlier cluster. An operator decides on it:
// after a planned move, consumers must not get years of rows again.
func KafkaMoved(before, now string, to pglogrepl.LSN, open []checkpoint.Gap) checkpoint.Gap {
	detail := stored.KafkaMoved(before, now)
	return checkpoint.Gap{
		To: to, Reason: checkpoint.AnotherKafka, Detail: detail,
		// A gap between two other clusters may have been closed meanwhile, so only this one is extended.
		Lengthened: slices.ContainsFunc(open, func(g checkpoint.Gap) bool { return g.Reason == checkpoint.AnotherKafka && g.Detail == detail }),
	}
}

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

// KafkaLost returns the gap for partitions that lack acknowledged records. An operator decides on it: a
// topic can be recreated on purpose. It joins an open gap of the same reason, so it names that gap's topics too.
func KafkaLost(lost map[checkpoint.Partition]int64, to pglogrepl.LSN, open []checkpoint.Gap) checkpoint.Gap {
	gap := checkpoint.Gap{To: to, Reason: checkpoint.KafkaLost, Lost: lost}
	gap.Detail = fmt.Sprintf("Kafka has lost records that it had acknowledged, of %s: the topic was deleted and recreated, a broker that lacks them leads a partition, or another cluster had answered at its address",
		NameTopics(LostTopics(append(slices.Clone(open), gap))))
	return gap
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
