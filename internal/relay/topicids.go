package relay

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
)

// The end of a partition tells of a loss only until new records have filled it again. Other producers can do that while no
// relay runs. So can a relay whose gap a restored database has forgotten. The checkpoint has the ids of the topics for that (I9).

type topicIDSink interface {
	TopicIDs(ctx context.Context, names []string) (map[string]string, error)
	MadeAnew(topic string)
}

type topicIDStore interface {
	TopicsWithoutID(ctx context.Context, cluster string) ([]string, error)
	KeepTopicIDs(ctx context.Context, cluster string, ids map[string]string) error
}

// topicIDs says when the relay looks for topics without an id.
type topicIDs struct {
	due    atomic.Bool // offsets have changed since the last look
	looked time.Time   // only run uses it
}

const (
	topicIDsInterval = 5 * time.Second
	// topicIDsTimeout is short, because a start or a checkpoint waits (I10).
	topicIDsTimeout = 2 * time.Second
)

// compareTopicIDs tells the sink of topics that were made anew since the checkpoint. Where Kafka does not answer, the
// ids stay in the checkpoint for the next start.
func (r *recovery) compareTopicIDs(ctx context.Context, c *checkpoint.Checkpoint) {
	r.topicIDs.due.Store(true)
	kafka, ok := r.sink.(topicIDSink)
	if !ok || c == nil || len(c.TopicIDs) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, topicIDsTimeout)
	defer cancel()
	ids, err := kafka.TopicIDs(ctx, slices.Collect(maps.Keys(c.TopicIDs)))
	if err != nil {
		r.log.Info("the ids of the topics are not compared at this start", zap.Error(err))
	}
	for name, id := range ids {
		if was := c.TopicIDs[name]; id != was {
			r.log.Warn("a topic was deleted and made again", zap.String("topic", name), zap.String("id_before", was), zap.String("id", id))
			kafka.MadeAnew(name)
		}
	}
}

// keepTopicIDs adds the ids that the checkpoint lacks. After a failure it waits for the next events.
func (r *recovery) keepTopicIDs(ctx context.Context) {
	kafka, tells := r.sink.(topicIDSink)
	store, keeps := r.opt.Store.(topicIDStore)
	if !tells || !keeps || r.mustRecover() || r.gaps.unwritten() || r.now().Sub(r.topicIDs.looked) < topicIDsInterval || !r.topicIDs.due.Swap(false) {
		return
	}
	r.topicIDs.looked = r.now()
	cluster := r.sinkStatus().Cluster
	err := r.callStore(ctx, func(ctx context.Context) error {
		names, err := store.TopicsWithoutID(ctx, cluster)
		if err != nil || len(names) == 0 {
			return err
		}
		call, cancel := context.WithTimeout(ctx, topicIDsTimeout)
		defer cancel()
		ids, err := kafka.TopicIDs(call, names)
		if err != nil || len(ids) == 0 {
			return err
		}
		return store.KeepTopicIDs(ctx, cluster, ids)
	})
	if err != nil {
		r.log.Debug("the ids of the topics are not kept", zap.Error(err))
	}
}
