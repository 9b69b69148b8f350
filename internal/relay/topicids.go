package relay

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// The end of a partition tells of a loss only until new records have filled it again. Other producers can do that while no
// relay runs, or while one runs that may not read the topic. So can a relay whose gap a restored database has forgotten. The checkpoint has the ids of the topics for that (I9).

type topicIDSink interface {
	TopicIDs(ctx context.Context, names []string) (map[string]string, error)
	MadeAnew(topic string)
}

type topicIDStore interface {
	TopicsWithoutID(ctx context.Context, cluster string) ([]string, error)
	TopicIDs(ctx context.Context, cluster string) (map[string]string, error)
	KeepTopicIDs(ctx context.Context, cluster string, ids map[string]string) error
}

// topicIDs says when the relay looks at the ids.
type topicIDs struct {
	due      atomic.Bool // offsets have changed since the last look
	looked   time.Time   // for topics without one; only run uses it
	compared time.Time   // the same
}

const (
	topicIDsInterval   = 5 * time.Second
	compareIDsInterval = 30 * time.Second
	// topicIDsTimeout is short, because a start or a checkpoint waits (I10).
	topicIDsTimeout = 2 * time.Second
)

// compareTopicIDs tells the sink of topics that have other ids than the checkpoint has for them. Where Kafka does not answer,
// the next comparison tells.
func (r *recovery) compareTopicIDs(ctx context.Context, kept map[string]string) {
	kafka, ok := r.sink.(topicIDSink)
	if !ok || len(kept) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, topicIDsTimeout)
	defer cancel()
	ids, err := kafka.TopicIDs(ctx, slices.Collect(maps.Keys(kept)))
	if err != nil {
		r.log.Debug("the ids of the topics are not compared", zap.Error(err))
	}
	for name, id := range ids {
		if was := kept[name]; id != was {
			r.log.Warn("a topic was deleted and made again", zap.String("topic", name), zap.String("id_before", was), zap.String("id", id))
			kafka.MadeAnew(name)
		}
	}
}

// watchTopicIDs compares the ids while the relay runs. It waits while a loss is not durable yet: that makes the checkpoint forget the id.
func (r *recovery) watchTopicIDs(ctx context.Context) {
	store, keeps := r.opt.Store.(topicIDStore)
	if r.topicIDs.compared.IsZero() { // the start compares them
		r.topicIDs.compared = r.now()
	}
	if !keeps || r.now().Sub(r.topicIDs.compared) < compareIDsInterval {
		return
	}
	kafka := r.sinkStatus()
	if r.mustRecover() || r.lossUnwritten(&kafka) {
		return
	}
	r.topicIDs.compared = r.now()
	var kept map[string]string
	if err := r.callStore(ctx, func(ctx context.Context) (err error) {
		kept, err = store.TopicIDs(ctx, kafka.Cluster)
		return err
	}); err != nil {
		r.log.Debug("the ids of the topics are not read", zap.Error(err))
	}
	r.compareTopicIDs(ctx, kept)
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
