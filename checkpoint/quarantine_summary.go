package checkpoint

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg/stored"
)

// The lists of a summary are bounded, because the writers of events choose the topics.
const (
	listedReasons = 100
	// ListedTopics is the most topics in one list.
	ListedTopics = 250
)

// QuarantineSummary counts the open events, by reason.
type QuarantineSummary struct {
	Events int64 // all open events
	Behind int64 // those that are blocked by others
	Bytes  int64
	Oldest time.Time // when the oldest refused event was quarantined
	// Messages counts the open events that came from no table, and MessageBytes their payloads.
	Messages, MessageBytes int64

	Reasons  []QuarantineReason // the most frequent first
	Topics   []string           // the first ListedTopics topics that are quarantined as a whole; see TopicsAfter
	Unlisted bool               // Reasons is incomplete
	Partly   []string           // the topics with an unavailable partition

	// Totals count all events that have a topic, by reason. They are read only if Unlisted is set.
	Totals []QuarantineTotal
}

// QuarantineTotal counts the events and topics of one reason.
type QuarantineTotal struct {
	Reason string
	Topics int
	Events int64
	Oldest time.Time
}

// String returns one line with the three most frequent causes.
func (q *QuarantineSummary) String() string {
	if len(q.Reasons) == 0 {
		return "the quarantine is empty"
	}
	text := fmt.Sprintf("%d events wait in quarantine", q.Events)
	for _, r := range q.Reasons[:min(len(q.Reasons), 3)] {
		text += "; " + cmp.Or(r.Obstacle.Cause(), r.Refusal.Cause(), r.Reason)
	}
	return text
}

// QuarantineReason describes the events of one topic that were refused for one reason.
type QuarantineReason struct {
	Reason     string
	Topic      string // empty if the events have none
	Events     int64
	Oldest     time.Time       // when the first was quarantined
	First      time.Time       // the oldest record timestamp
	Largest    int64           // the size of the largest refused event
	Partition  int32           // the highest partition
	Future     bool            // TooNew holds for one of them
	Refusal    *stored.Failure // of one of them, or nil
	Obstacle   *stored.Failure // of one that the last retry could not send, or nil
	RetryAt    time.Time       // the next scheduled retry, or zero
	WholeTopic bool            // they wait for their topic
	Unasked    bool            // they are records of logical messages that a connector publishes by default
	HasOffsets bool            // the slot has written a topic, or is about to
}

// TooNew reports whether a timestamp that Kafka refused was too far in the future, and not too old.
func (q *Quarantined) TooNew() bool { return q.Time.After(q.Since.Add(-time.Minute)) }

// Quarantine is ReadQuarantine for the Store's slot.
func (s *Store) Quarantine(ctx context.Context) (q *QuarantineSummary, err error) {
	return fetch(ctx, s, "query the quarantine", func(ctx context.Context, conn *pgx.Conn) (*QuarantineSummary, error) {
		return ReadQuarantine(ctx, conn, s.slot)
	})
}

// summaryRow is a line of summarizeQuarantine.
type summaryRow struct {
	QuarantineReason
	Blocked                       bool
	Bytes, Messages, MessageBytes int64
}

func (q *QuarantineSummary) add(r *summaryRow) error {
	q.Events += r.Events
	q.Bytes += r.Bytes
	q.Messages += r.Messages
	q.MessageBytes += r.MessageBytes
	switch {
	case r.Blocked:
		q.Behind = r.Events
		return nil
	case r.Reason != "":
		q.Reasons = append(q.Reasons, r.QuarantineReason)
	default:
		q.Unlisted = true
	}
	if q.Oldest.IsZero() || r.Oldest.Before(q.Oldest) {
		q.Oldest = r.Oldest
	}
	return nil
}

// ReadQuarantine returns the summary of a slot's quarantine.
func ReadQuarantine(ctx context.Context, db Executor, slot string) (*QuarantineSummary, error) {
	q := &QuarantineSummary{}
	if err := bind("summarizeQuarantine", args{"slot": slot, "reasons": listedReasons}).run(ctx, db, visit(q.add)); err != nil || q.Events == 0 {
		return q, err
	}
	pieces, err := one[struct{ Bytes, MessageBytes int64 }](ctx, db, bind("sumPieces", args{"slot": slot}))
	if IgnoreNoStore(err) != nil {
		return nil, err
	}
	q.Bytes += pieces.Bytes
	q.MessageBytes += pieces.MessageBytes
	if q.Topics, err = topicsAfter(ctx, db, slot, ""); err != nil {
		return nil, err
	}
	if q.Unlisted {
		if q.Totals, err = all[QuarantineTotal](ctx, db, bind("countQuarantinedTopics", args{"slot": slot})); err != nil {
			return nil, err
		}
	}
	if q.Unlisted || slices.ContainsFunc(q.Reasons, func(r QuarantineReason) bool { return r.Reason == "partition_unavailable" }) {
		q.Partly, err = all[string](ctx, db, bind("listTopicsWithUnavailablePartition", args{"slot": slot}))
	}
	return q, err
}

// ReadQuarantineForHints is ReadQuarantine, but Largest includes the blocked events, which the topic has to accept next.
// That takes another scan, so the relay does without it.
func ReadQuarantineForHints(ctx context.Context, db Executor, slot string) (*QuarantineSummary, error) {
	type row struct {
		Topic string
		Bytes int64
	}
	q, err := ReadQuarantine(ctx, db, slot)
	if err != nil || q.Behind == 0 {
		return q, err
	}
	return q, bind("listLargestBlocked", args{"slot": slot}).run(ctx, db, visit(func(largest *row) error {
		for i := range q.Reasons {
			if r := &q.Reasons[i]; r.Topic == largest.Topic {
				r.Largest = max(r.Largest, largest.Bytes)
			}
		}
		return nil
	}))
}

// TopicsAfter returns the next ListedTopics topics that are quarantined as a whole, in the order of their names.
func (s *Store) TopicsAfter(ctx context.Context, topic string) (topics []string, err error) {
	return fetch(ctx, s, "query the quarantine", func(ctx context.Context, conn *pgx.Conn) ([]string, error) {
		return topicsAfter(ctx, conn, s.slot, topic)
	})
}

func topicsAfter(ctx context.Context, db Executor, slot, topic string) ([]string, error) {
	return all[string](ctx, db, bind("listQuarantinedTopics", args{"slot": slot, "after": topic, "limit": ListedTopics}))
}

// Releasing counts the events that a relay is about to publish.
func Releasing(ctx context.Context, db Executor, slot string) (n int64, err error) {
	return one[int64](ctx, db, bind("countAboutToBePublished", args{"slot": slot}))
}
