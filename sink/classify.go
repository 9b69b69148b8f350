package sink

import (
	"errors"
	"net"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
)

// NotRegistered is the Reason of a hold while the checkpoint cannot be written. Kafka is not at fault.
const NotRegistered = "checkpoint"

// Reasons for which a record is refused, and on which other packages act. The quarantine stores them, so they never change.
const (
	MessageTooLarge        = "MESSAGE_TOO_LARGE"
	RecordListTooLarge     = "RECORD_LIST_TOO_LARGE"
	RequestTooLarge        = "REQUEST_TOO_LARGE"
	InvalidTimestamp       = "INVALID_TIMESTAMP"
	InvalidRecord          = "INVALID_RECORD"
	TopicDenied            = "TOPIC_AUTHORIZATION_FAILED"
	UnsupportedCompression = "UNSUPPORTED_COMPRESSION_TYPE"
	NoSuchPartition        = "no_such_partition"
)

// What holds records without an error of the cluster.
var (
	noLeader = client.ClassifyCode(kafka.LeaderNotAvailable)
	noAnswer = client.Verdict{Class: client.Passing, Reason: "no_answer", MaybeStored: true, StaleMetadata: true,
		Hint: problem.Do("check the broker's log, and please report this as a bug")}
	noSuchPartition = client.Verdict{Class: client.Poison, Reason: NoSuchPartition, Hint: problem.Do("correct the partition column, or add partitions to the topic")}
	notRegistered   = client.Verdict{Class: client.Passing, Reason: NotRegistered,
		Hint: problem.Do("check what blocks writes to walpost.checkpoint and walpost.checkpoint_offset, such as a lock or a full disk")}
	movedAway = client.Verdict{Class: client.Passing, Reason: Moved,
		Hint: problem.Do("restart walpost to publish to the new cluster; it then reports what is missing there").
			Else("If the move was unintended, point the addresses back at the original cluster")}
	throttled = client.Verdict{Class: client.Passing, Reason: Throttled,
		Hint: problem.Do("raise the producer_byte_rate or request_percentage quota of walpost's principal or client id").
			Then("A throttle delay that is already imposed still applies: restart walpost to end it")}
)

// notRegisteredFor is notRegistered with the error's own hint where the server is gone: no lock and no disk is at fault then.
func notRegisteredFor(err error) client.Verdict {
	v := notRegistered
	if errors.Is(err, net.ErrClosed) {
		v.Hint = problem.RemedyOr(err, v.Hint)
	}
	return v
}

// failure returns the error that explains why a record, a partition or a topic is blocked.
func failure(topic string, partition int32, v client.Verdict, detail string) *client.Error {
	return &client.Error{Topic: topic, Partition: partition, Verdict: v, Detail: detail}
}
