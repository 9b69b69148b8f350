package health

import (
	"errors"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/sink"
)

// ofOnePartition says whether a hold concerns one partition while the cluster answers. waited says that
// Kafka has acknowledged nothing for a while.
func ofOnePartition(h *sink.Hold, waited bool) bool {
	if h.Topic == "" {
		return h.Reason == sink.NoLeader || h.Reason == sink.NoEnd // a start waits for it
	}
	return h.Class == sink.Passing && (!waited || client.IsCode(h.Reason))
}

// doubtsTopic says whether a start waits to see if a topic is really deleted. h may be nil.
func doubtsTopic(h *sink.Hold) bool {
	return h != nil && h.Topic == "" && h.Class == sink.Passing && h.Reason == sink.TopicMissing
}

// stands says whether a hold stalls something, though other events may flow.
func stands(h *sink.Hold, now time.Time, recovering bool) bool {
	held := now.Sub(h.Since)
	switch {
	case h.Class != sink.Passing:
		return !h.InQuarantine
	case h.Topic != "" || recovering:
		return held > Stuck
	}
	return held > Silence && h.Reason != sink.Throttled
}

// worst is the hold to fix first. An unreachable cluster comes before a fault of one of its topics.
func worst(holds []sink.Hold, now time.Time) *sink.Hold {
	if len(holds) == 0 {
		return nil
	}
	for i := range holds {
		if h := &holds[i]; h.Topic == "" && h.Class == sink.Passing && holds[0].Topic != "" && stands(h, now, false) {
			return h
		}
	}
	return &holds[0] // the sink sorts them
}

func holdReason(h *sink.Hold, waited bool) Code {
	cause, _ := errors.AsType[*client.Error](h.Err)
	switch {
	case h.Reason == sink.TopicMissing && cause != nil && cause.Verdict.Class == sink.Passing && !client.IsCode(cause.Verdict.Reason): // no broker could be asked to create it
		return KafkaUnreachable
	case ofOnePartition(h, waited):
		return PartitionUnavailable
	case h.Class == sink.Poison:
		return Poison
	case h.Reason == sink.NotKept:
		return QuarantineFails
	case h.Reason == sink.NotRegistered:
		return PostgresRefuses
	case h.IsThrottled():
		return KafkaThrottled
	case h.Class == sink.Passing:
		return KafkaUnreachable
	case h.Reason == sink.TopicMissing:
		return TopicMissing
	case h.Reason == sink.PartitionerUndecided:
		return PartitionerUndecided
	default:
		return KafkaRefuses
	}
}

// KafkaCause puts the sink's reason for a fault of the whole cluster into words; empty: it has none.
func KafkaCause(reason string) string {
	switch {
	case reason == client.ReasonTokenService:
		return "there is no token for the Kafka login"
	case reason == "SASL_AUTHENTICATION_FAILED":
		return "Kafka refuses the login (wrong user, password or token)"
	case strings.Contains(reason, "SASL"):
		return "Kafka does not accept the SASL settings"
	case strings.HasSuffix(reason, "_AUTHORIZATION_FAILED"):
		return "a Kafka ACL is missing"
	case reason == client.ReasonLoginRate:
		return "Kafka limits the rate of new connections"
	case reason == "tls":
		return "the TLS handshake with Kafka fails"
	}
	return ""
}
