package sink

import (
	"cmp"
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

// Answered says whether the reason of a hold is an error code of Kafka, which only a broker that can be reached gives.
func Answered(reason string) bool { return client.IsCode(reason) }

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

// IsPassing says whether Kafka may answer otherwise later, with nothing changed.
func IsPassing(err error) bool { return client.Classify(err).Class == client.Passing }

// IsDenied says that Kafka has refused because walpost's principal lacks a right.
func IsDenied(err error) bool { return client.IsDenied(err) }

// DeliveryError says why a record, a partition or a topic does not move.
type DeliveryError struct {
	Topic     string // empty: the whole cluster
	Partition int32  // -1: the whole topic
	Class     Class
	Reason    string
	Detail    string // the broker's or the library's words
	HintText  string

	// Way is a copy of HintText.
	//
	// Deprecated: Use HintText or Hint.
	Way string

	remedy *problem.Remedy
}

func (e *DeliveryError) Error() string {
	return (&client.Error{Topic: e.Topic, Partition: e.Partition, Verdict: client.Verdict{Reason: e.Reason}, Detail: e.Detail}).Error()
}

// Hint is what to do about it; it may be empty.
func (e *DeliveryError) Hint() string { return cmp.Or(e.HintText, e.Way) }

// Remedy returns the hint as steps, for walpost's own output.
func (e *DeliveryError) Remedy() *problem.Remedy { return cmp.Or(e.remedy, problem.Plain(e.Hint())) }

func failure(topic string, partition int32, v client.Verdict, detail string) *DeliveryError {
	hint := v.Hint.String()
	return &DeliveryError{Topic: topic, Partition: partition, Class: Class(v.Class), Reason: v.Reason, Detail: detail, HintText: hint, Way: hint, remedy: v.Hint}
}

// exportError replaces the client's error types by those that this package documents.
func exportError(err error) error {
	if e, ok := err.(*client.Error); ok {
		return failure(e.Topic, e.Partition, e.Verdict, e.Detail)
	}
	if e, ok := errors.AsType[*client.StalledError](err); ok {
		return &problem.Error{Text: err.Error(), Fix: e.Remedy(), Err: &StalledError{*e}}
	}
	return err
}
