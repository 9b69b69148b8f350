package sink

import (
	"errors"
	"regexp"
	"strconv"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Unavailable is the Reason of records that were quarantined because their partition was blocked while others
// worked. Their Refusal has Kafka's error.
const Unavailable = "partition_unavailable"

// TopicMissing is the Reason of a hold whose topic Kafka does not know.
const TopicMissing = "UNKNOWN_TOPIC_OR_PARTITION"

// NoLeader is the Reason of a hold whose partition has no leader, although the cluster responds.
const NoLeader = "LEADER_NOT_AVAILABLE"

// NoEnd is the Reason of a hold whose partition reports no end offset, or one that is too low.
const NoEnd = "OFFSET_NOT_AVAILABLE"

// errNotCreated wraps Kafka's error about a missing topic that the sink has failed to create.
var errNotCreated = errors.New("the topic does not exist, and cannot be made")

// refusedTime matches a broker's message for INVALID_TIMESTAMP: the timestamp, and the earliest one allowed.
var refusedTime = regexp.MustCompile(`Timestamp (-?\d+) .*\[(-?\d+), -?\d+\]`)

// FailureOf returns an error as the quarantine stores it. Its code is empty unless the error is Kafka's.
func FailureOf(err error) *stored.Failure {
	f := stored.FailureOf("", err)
	e, ok := errors.AsType[*client.Error](err)
	if !ok {
		return f
	}
	f.Code = e.Verdict.Reason
	if times := refusedTime.FindStringSubmatch(e.Detail); times != nil {
		refused, _ := strconv.ParseInt(times[1], 10, 64)
		earliest, _ := strconv.ParseInt(times[2], 10, 64)
		if f.Code = stored.TimestampTooNew; refused < earliest { // the latest allowed time may have overflowed
			f.Code = stored.TimestampTooOld
		}
	} else if errors.Is(e, errNotCreated) {
		f.Code = stored.TopicNotCreated
	}
	return f
}

// isTopicWide reports whether the reason for a partition's hold applies to its whole topic.
func isTopicWide(reason string) bool {
	switch reason {
	case client.ClassifyCode(kafka.InvalidTopic).Reason, client.ClassifyCode(kafka.TopicAuthorizationFailed).Reason, client.ClassifyCode(kafka.UnsupportedCompressionType).Reason:
		return true
	}
	return false
}
