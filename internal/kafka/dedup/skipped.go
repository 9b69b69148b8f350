package dedup

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/kafka/client"
)

// Skipped has the partitions that a Survey could not read completely, with the cause.
type Skipped map[Partition]error

var (
	// ErrRemoved is the cause for a partition from which retention or an operator has removed records after its offset.
	ErrRemoved = errors.New("records were removed")

	errOffline = errors.New("the partition has no leader: start its broker")

	errUnreplicated = fmt.Errorf("the partition's newest records are not yet visible to consumers: %w", kafka.NotEnoughReplicas)
)

// NoReadACL explains that the principal may not read some topics.
const NoReadACL = "read access is denied; grant READ on the topics to walpost's principal"

// explain says why a partition was skipped, and what to do.
func explain(cause error) string {
	switch {
	case errors.Is(cause, errOffline), errors.Is(cause, ErrRemoved):
		return cause.Error()
	case errors.Is(cause, kafka.TopicAuthorizationFailed):
		return NoReadACL
	case errors.Is(cause, kafka.UnknownTopicOrPartition):
		return "the topic was deleted, or recreated with fewer partitions"
	}
	return client.ErrorText(cause) + "; " + client.Classify(cause).Hint.String()
}

// Summary counts the partitions and explains one of them. It is empty if there are none.
func (s Skipped) Summary() string {
	for p, cause := range s {
		return fmt.Sprintf("%d partitions, such as %s/%d: %s", len(s), p.Topic, p.Number, explain(cause))
	}
	return ""
}

// Throttled reports whether a partition was skipped because of a quota.
func (s Skipped) Throttled() bool {
	for _, cause := range s {
		if _, quota := errors.AsType[*client.QuotaError](cause); quota {
			return true
		}
	}
	return false
}

// Unavailable returns the partitions for whose leader or replicas the survey has waited in vain.
func (s Skipped) Unavailable() map[Partition]bool {
	unavailable := make(map[Partition]bool)
	for p, cause := range s {
		if errors.Is(cause, errOffline) || errors.Is(cause, errUnreplicated) {
			unavailable[p] = true
		}
	}
	return unavailable
}

// DeletedTopics returns the sorted topics whose skipped partitions are all unknown, except for those with a
// partition in existing. A topic that the principal may not describe counts too: Kafka does not reveal whether
// it exists, and ACLs are often deleted with their topic (I9).
func (s Skipped) DeletedTopics(existing map[Partition]int64) []string {
	topics := make(map[string]bool)
	for p := range s {
		topics[p.Topic] = true
	}
	for p, cause := range s {
		if !errors.Is(cause, kafka.UnknownTopicOrPartition) && !errors.Is(cause, kafka.TopicAuthorizationFailed) {
			delete(topics, p.Topic)
		}
	}
	for p := range existing {
		delete(topics, p.Topic)
	}
	return slices.Sorted(maps.Keys(topics))
}
