package sink

import (
	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Unavailable is the Reason of records that were quarantined because their partition was blocked while others
// worked. Their Detail has Kafka's error.
const Unavailable = "partition_unavailable"

// TopicMissing is the Reason of a hold whose topic Kafka does not know.
const TopicMissing = "UNKNOWN_TOPIC_OR_PARTITION"

// NoLeader is the Reason of a hold whose partition has no leader, although the cluster responds.
const NoLeader = "LEADER_NOT_AVAILABLE"

// NoEnd is the Reason of a hold whose partition reports no end offset, or one that is too low.
const NoEnd = "OFFSET_NOT_AVAILABLE"

// CannotBeMade precedes Kafka's error in the detail of a missing topic that the sink has failed to create.
const CannotBeMade = stored.TopicNotCreated

// isTopicWide reports whether the reason for a partition's hold applies to its whole topic.
func isTopicWide(reason string) bool {
	switch reason {
	case client.ClassifyCode(kafka.InvalidTopic).Reason, client.ClassifyCode(kafka.TopicAuthorizationFailed).Reason, client.ClassifyCode(kafka.UnsupportedCompressionType).Reason:
		return true
	}
	return false
}
