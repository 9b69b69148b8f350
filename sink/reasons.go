package sink

import (
	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Unavailable is the Reason of records that were set aside because their partition took
// nothing, while others did. Their Detail has Kafka's own.
const Unavailable = "partition_unavailable"

// TopicMissing is the Reason of a hold whose topic Kafka does not know.
const TopicMissing = "UNKNOWN_TOPIC_OR_PARTITION"

// NoLeader is the Reason of a hold whose partition no broker leads, while the cluster answers.
const NoLeader = "LEADER_NOT_AVAILABLE"

// NoEnd is the Reason of a hold whose partition does not tell where it ends, or ends too early.
const NoEnd = "OFFSET_NOT_AVAILABLE"

// CannotBeMade stands before the refusal of Kafka in the detail of a missing topic that the sink has tried to make.
const CannotBeMade = stored.TopicNotCreated

// topicAtFault says whether a reason to hold a partition is one of the whole topic.
func topicAtFault(reason string) bool {
	switch reason {
	case client.ClassifyCode(kafka.InvalidTopic).Reason, client.ClassifyCode(kafka.TopicAuthorizationFailed).Reason, client.ClassifyCode(kafka.UnsupportedCompressionType).Reason:
		return true
	}
	return false
}
