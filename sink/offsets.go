package sink

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/walpost/walpost/internal/kafka/dedup"
)

// Since says where in a partition to begin to look for records that another relay or
// tool has written.
type Since struct {
	// Topics are those to look at.
	Topics func(name string) bool
	// Time is when the first of it may have been written, by the records'
	// timestamps.
	Time time.Time
	// Records is for timestamps that do not tell when a record was written: at least so many
	// of each partition's newest are looked at, whatever Time says.
	Records int64
	// All takes the place of both: the partitions from their beginning.
	All bool
}

// UnreadError says which partitions do not tell what they have, while the cluster answers.
type UnreadError struct {
	Partitions []Partition
	text       string
}

func (e *UnreadError) Error() string { return e.text }

// OffsetsSince finds, in every partition of the topics, the first record that is
// as new, or the end where none is. If there are more records than are remembered, it leaves out the oldest. It waits
// for Kafka as long as it takes, but not for single partitions: with an UnreadError it gives the offsets of the others.
func (k *Kafka) OffsetsSince(ctx context.Context, s Since) (map[Partition]int64, error) {
	defer k.disconnect()
	offsets, err := k.dedup.OffsetsSince(ctx, dedup.Since(s))
	if offsets == nil {
		return nil, exportSkipped(err)
	}
	return rekey[Partition](offsets), exportSkipped(err)
}

// UsedTopics returns the topics in which OffsetsSince may find records. Unlike OffsetsSince it asks once and waits for no
// partition: a topic that gives no answer counts as used. It refuses to ask about more partitions than fit in one request.
func (k *Kafka) UsedTopics(ctx context.Context, s Since) (map[string]bool, error) {
	defer k.disconnect()
	return k.dedup.UsedTopics(ctx, dedup.Since(s))
}

// exportSkipped turns a *dedup.SkippedError into an *UnreadError, and returns other errors as they are.
func exportSkipped(err error) error {
	if e, ok := errors.AsType[*dedup.SkippedError](err); ok {
		return &UnreadError{slices.Collect(maps.Keys(rekey[Partition](e.Skipped))), e.Error()}
	}
	return err
}
