package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/base/problem"
)

var (
	// ErrNoTopic means that a topic to be read does not exist.
	ErrNoTopic = errors.New("the topic does not exist")
	// ErrNoProducers means that the cluster does not support idempotent producers.
	ErrNoProducers = errors.New("the broker does not support the InitProducerId request")
	// ErrPartitionOmitted means that a response lacks a partition of the request.
	ErrPartitionOmitted = errors.New("the broker's response omits the partition")
	// errNoBrokers comes from a broker that has not heard from its controller yet, and so reports every topic as unknown.
	errNoBrokers = errors.New("the broker's metadata response lists no brokers")
)

// Error is a classified failure of the cluster, a topic or a partition.
type Error struct {
	Topic     string // empty for the whole cluster
	Partition int32  // -1 for the whole topic
	Verdict   Verdict
	Detail    string // see ErrorText
	Kind      error  // a sentinel for errors.Is, or nil
	// Pending is set by Reach if the time ran out before any request had failed.
	Pending bool
}

func clusterError(v Verdict, detail string) *Error {
	return &Error{Partition: -1, Verdict: v, Detail: detail}
}

func (e *Error) Error() string {
	where := "kafka"
	switch {
	case e.Topic != "" && e.Partition >= 0:
		where = fmt.Sprintf("topic %q partition %d", e.Topic, e.Partition)
	case e.Topic != "":
		where = fmt.Sprintf("topic %q", e.Topic)
	}
	if e.Detail == "" || e.Detail == e.Verdict.Reason {
		return where + ": " + e.Verdict.Reason
	}
	return where + ": " + e.Detail + " (" + e.Verdict.Reason + ")"
}

// Is reports whether target is the error's kind.
func (e *Error) Is(target error) bool { return errors.Is(e.Kind, target) }

// Remedy returns what to do.
func (e *Error) Remedy() *problem.Remedy { return e.Verdict.Hint }

// StepError names the step of a command that failed with err, and the brokers. It returns nil if err is nil.
func (c *Client) StepError(step string, err error) error {
	if err == nil {
		return nil
	}
	return &problem.Error{
		Text: "cannot " + step + " in Kafka at " + strings.Join(c.opt.Brokers, ",") + ": " + ErrorText(err),
		Fix:  problem.RemedyOr(err, Classify(err).Hint), Err: err,
	}
}

// networkError marks an I/O error or a timeout as coming from Kafka. PostgreSQL's driver returns the same errors.
type networkError struct{ error }

func (e networkError) Unwrap() error { return e.error }

// LastError keeps the failure that explains why a series of retries has not succeeded.
type LastError struct {
	Err     *Error // nil before the first failure
	ignored bool
}

// Note records a failure. Brokers close old connections routinely, so a single disconnect does not
// replace a more specific failure.
func (l *LastError) Note(v Verdict, err error) {
	disconnected := v.Reason == ReasonConnection && ClosedByBroker(err)
	if disconnected {
		v = v.AsRoutineDisconnect()
	}
	l.ignored = disconnected && !l.ignored && l.Err != nil && (IsDialFailure(l.Err.Verdict.Reason) || IsCode(l.Err.Verdict.Reason))
	if !l.ignored {
		l.Err = clusterError(v, ErrorText(err))
	}
}

// QuotaError reports a fetch that a quota left empty. The broker ignores the connection for Wait.
type QuotaError struct{ Wait time.Duration }

func (e *QuotaError) Error() string { return "a Kafka quota is throttling walpost's reads" }

// QuotaWait returns how long a quota requires the next attempt after err to wait, or 0.
func QuotaWait(err error) time.Duration {
	if quota, ok := errors.AsType[*QuotaError](err); ok {
		return quota.Wait
	}
	return 0
}

// StalledError reports a Passing error that has lasted longer than a leader election takes.
type StalledError struct{ Err error }

func (e *StalledError) Error() string { return ErrorText(e.Err) }

// Unwrap returns the cause.
func (e *StalledError) Unwrap() error { return e.Err }

// Remedy returns what to do. It does not advise waiting, because the error has already lasted.
func (e *StalledError) Remedy() *problem.Remedy {
	v := Classify(e.Err)
	if v.Reason != ReasonConnection && v.remedy != nil {
		return v.remedy
	}
	return v.Hint
}

// codeTexts replace kafka-go's descriptions where those only restate the protocol or do not fit walpost's requests.
var codeTexts = map[kafka.Error]string{
	kafka.UnknownTopicOrPartition:            "the topic does not exist, or a broker does not know it yet",
	kafka.LeaderNotAvailable:                 "the partition has no leader",
	kafka.NotLeaderForPartition:              "another broker leads the partition",
	kafka.RequestTimedOut:                    "the partition's followers did not replicate the write in time",
	kafka.BrokerNotAvailable:                 "cannot connect to the broker",
	kafka.GroupLoadInProgress:                "the coordinator is starting",
	kafka.GroupCoordinatorNotAvailable:       "no coordinator is available",
	kafka.NotCoordinatorForGroup:             "another broker is the coordinator",
	kafka.TopicAuthorizationFailed:           "walpost's principal lacks the required ACL on the topic",
	kafka.GroupAuthorizationFailed:           "walpost's principal lacks the required ACL on the consumer group",
	kafka.ClusterAuthorizationFailed:         "walpost's principal lacks the required ACL on the cluster",
	kafka.TransactionalIDAuthorizationFailed: "walpost's principal lacks the required ACL on the transactional id",
	kafka.SASLAuthenticationFailed:           "the broker rejected the user name or password",
	kafka.ConcurrentTransactions:             "the previous transaction has not completed yet",
	kafka.NotEnoughReplicas:                  "fewer replicas are in sync than min.insync.replicas requires",
	kafka.NotEnoughReplicasAfterAppend:       "fewer replicas are in sync than min.insync.replicas requires",
	kafka.OffsetNotAvailable:                 "the new leader's high watermark has not caught up yet",
}

// libraryPrefix matches the method name that kafka-go puts before its errors.
var libraryPrefix = regexp.MustCompile(`kafka\.\(\*\w+\)\.\w+: `)

// ErrorText returns err's message for an operator, with plain words in place of kafka-go's and Go's terms.
func ErrorText(err error) string {
	text := libraryPrefix.ReplaceAllString(err.Error(), "")
	if code, ok := errors.AsType[kafka.Error](err); ok {
		return reword(text, code, cmp.Or(codeTexts[code], code.Description(), fmt.Sprintf("the broker returned error code %d", int(code))))
	}
	for _, w := range []struct {
		cause error
		words string
	}{
		{context.DeadlineExceeded, "timed out waiting for a response"},
		{os.ErrDeadlineExceeded, "timed out waiting for a response"},
		{io.ErrUnexpectedEOF, "the broker closed the connection"},
		{io.EOF, "the broker closed the connection"},
	} {
		if errors.Is(err, w.cause) {
			return strings.Replace(text, w.cause.Error(), w.words, 1)
		}
	}
	return text
}

// reword replaces kafka-go's message for an error code in text. The library wraps codes with fmt.Errorf,
// so its context around the message is available only as text.
func reword(text string, code kafka.Error, words string) string {
	return strings.ReplaceAll(text, code.Error(), words)
}
