package audit

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/relay/continuity"
)

const (
	storeIDsInterval   = 5 * time.Second
	compareIDsInterval = 30 * time.Second
	// topicIDsTimeout is short, because a start or a checkpoint waits (I10).
	topicIDsTimeout = 2 * time.Second
)

// TopicIDStore keeps the ids of the checkpoint's topics.
type TopicIDStore interface {
	TopicsWithoutID(ctx context.Context, cluster string) ([]string, error)
	TopicIDs(ctx context.Context, cluster string) (map[string]string, error)
	KeepTopicIDs(ctx context.Context, cluster string, ids map[string]string) error
}

// TopicIDSink is the part of the sink that TopicIDs uses.
type TopicIDSink interface {
	TopicIDs(ctx context.Context, names []string) (map[string]string, error)
	MadeAnew(topic string)
}

// TopicIDs detects recreated topics by their ids (I9). A partition's end shows a loss only until new records have filled
// it again. Other producers can do that while no relay reads the topic, and so can a relay whose gap a restored database
// has forgotten.
type TopicIDs struct {
	Store TopicIDStore
	Kafka TopicIDSink
	Log   *zap.Logger

	mayLack    atomic.Bool // the checkpoint may have topics without an id
	storedAt   time.Time
	comparedAt time.Time
}

// NoteProgress records that the checkpoint's offsets have changed. It is safe for concurrent use.
func (t *TopicIDs) NoteProgress() { t.mayLack.Store(true) }

// Current returns Kafka's ids of the stored topics, or nil if Kafka does not respond. It is safe for concurrent use.
func (t *TopicIDs) Current(ctx context.Context, stored map[string]string) map[string]string {
	if len(stored) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, topicIDsTimeout)
	defer cancel()
	ids, err := t.Kafka.TopicIDs(ctx, slices.Collect(maps.Keys(stored)))
	if err != nil {
		t.Log.Debug("cannot compare topic ids", zap.Error(err))
	}
	return ids
}

// ReportRecreated passes the topics whose ids have changed to the sink. It is safe for concurrent use.
func (t *TopicIDs) ReportRecreated(stored, current map[string]string) {
	for _, name := range continuity.RecreatedTopics(stored, current) {
		t.Log.Warn("topic was deleted and recreated", zap.String("topic", name), zap.String("id_before", stored[name]), zap.String("id", current[name]))
		t.Kafka.MadeAnew(name)
	}
}

// IsComparisonDue reports whether it is time for Compare. The first interval begins with the first call, because a
// start compares the ids itself.
func (t *TopicIDs) IsComparisonDue(now time.Time) bool {
	t.comparedAt = cmp.Or(t.comparedAt, now)
	return now.Sub(t.comparedAt) >= compareIDsInterval
}

// Compare reads the stored ids, and reports the topics that were recreated.
func (t *TopicIDs) Compare(ctx context.Context, now time.Time, cluster string) {
	t.comparedAt = now
	var stored map[string]string
	if err := continuity.CallStore(ctx, func(ctx context.Context) (err error) {
		stored, err = t.Store.TopicIDs(ctx, cluster)
		return err
	}); err != nil {
		t.Log.Debug("cannot read the stored topic ids", zap.Error(err))
	}
	t.ReportRecreated(stored, t.Current(ctx, stored))
}

// StoreMissing adds the ids that the checkpoint lacks, if that is due. After a failure it waits for the next progress.
func (t *TopicIDs) StoreMissing(ctx context.Context, now time.Time, cluster string) {
	if now.Sub(t.storedAt) < storeIDsInterval || !t.mayLack.Swap(false) {
		return
	}
	t.storedAt = now
	err := continuity.CallStore(ctx, func(ctx context.Context) error {
		names, err := t.Store.TopicsWithoutID(ctx, cluster)
		if err != nil || len(names) == 0 {
			return err
		}
		call, cancel := context.WithTimeout(ctx, topicIDsTimeout)
		defer cancel()
		ids, err := t.Kafka.TopicIDs(call, names)
		if err != nil || len(ids) == 0 {
			return err
		}
		return t.Store.KeepTopicIDs(ctx, cluster, ids)
	})
	if err != nil {
		t.Log.Debug("cannot store topic ids", zap.Error(err))
	}
}
