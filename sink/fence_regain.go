package sink

import (
	"context"
	"errors"
	"maps"

	"github.com/segmentio/kafka-go"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/kafka/client"
)

// noFenceError says that the cluster gives us no fence.
type noFenceError struct {
	err  error
	id   string
	hint string // to a coordinator, if there is none
}

func (e *noFenceError) Error() string {
	cause, hint := e.explain()
	return cause + "; " + hint
}

// explain returns why there is no fence, and what to do.
func (e *noFenceError) explain() (cause, hint string) {
	_, answered := errors.AsType[kafka.Error](e.err)
	switch {
	case e.hint != "":
		return "the cluster has no transaction coordinator", e.hint
	case errors.Is(e.err, kafka.TransactionalIDAuthorizationFailed):
		return client.ErrorText(e.err), "grant WRITE on the TransactionalId " + e.id + " to it"
	case errors.Is(e.err, kafka.ConcurrentTransactions):
		return "the last transaction of walpost's id cannot end: a partition that it wrote has no leader, or too few replicas",
			"start the brokers that have it, or lower min.insync.replicas of the topic to the number of replicas that are left. " +
				"If all have their replicas, the log of the brokers names a topic that refuses the marker, as with max.message.bytes=0: mend it, and restart the broker that logs this"
	case errors.Is(e.err, kafka.UnknownTopicOrPartition):
		return "a topic that was written before is deleted, or not known to all brokers yet", "nothing has to be done for the fence: walpost asks for it again"
	case !answered && client.Classify(e.err).Reason != client.ReasonConnection: // a broker also closes the connection on a request that it does not know
		return client.ErrorText(e.err), client.Classify(e.err).Hint
	}
	return client.ErrorText(e.err), "walpost asks again. If it lasts, look at the log of the brokers: they have to support transactions"
}

// Unwrap gives the cause.
func (e *noFenceError) Unwrap() error { return e.err }

// regainFence tries to get the fence that Recover had to do without. Until it has it, lanes
// write under another producer id, which nothing here touches. It reports whether it is
// worth another try.
func (s *session) regainFence(ctx context.Context, topics topicMap, progress *progress) (again bool, err error) {
	select {
	case s.fencing <- struct{}{}:
		defer func() { <-s.fencing }()
	default:
		return true, nil // Recover is at it
	}
	s.mu.Lock()
	r := s.withoutFence
	busy := r != nil && topics.hasUnsettledBatchOfOther(s.current.id)
	var offsets map[Partition]int64
	if r != nil {
		offsets = maps.Clone(r.Offsets)
	}
	for p := range s.unfenced {
		delete(offsets, p) // the transaction would not end
	}
	maps.DeleteFunc(offsets, func(p Partition, _ int64) bool {
		_, there := progress.registered[p]
		return !there // else it would not begin
	})
	s.mu.Unlock()
	if r == nil || busy {
		return busy, nil
	}
	if r.Holds != nil && !r.Holds() {
		return true, nil // the id may be another relay's by now
	}
	// This asks without changing anything: no transaction has such a producer.
	if err := s.coordinator.stillOurs(ctx, r.TransactionalID, producer{id: -1, epoch: -1}); err != nil {
		return true, nil
	}
	// An instance that was frozen learns here that it has a successor.
	if err := s.registerProducers(ctx); err != nil {
		return true, nil
	}
	f := &fence{session: s, id: r.TransactionalID, of: r, budget: s.newBudget(0).NextStep(true)}
	next, err := f.take(ctx, offsets)
	s.mu.Lock()
	s.contact.sessionHold = nil // delivery does not wait for this
	s.mu.Unlock()
	if err != nil {
		if ctx.Err() != nil || !IsFenced(err) {
			s.log.Debug("still no fence", zap.Error(err))
			return true, nil
		}
		return false, err
	}
	if err := s.adopt(ctx, next); err != nil {
		return true, nil
	}
	s.mu.Lock()
	s.transactionalID, s.withoutFence, s.fenceOff, s.noCoordinator = r.TransactionalID, nil, "", false
	s.mu.Unlock()
	s.log.Info("the fence is back: no older instance can write any more", zap.String("transactional_id", r.TransactionalID), zap.Int64("producer_id", next.id))
	return false, nil
}

// hasUnsettledBatchOfOther reports whether a batch with another producer id is unsettled. A fence could reject its retry.
func (m topicMap) hasUnsettledBatchOfOther(producerID int64) bool {
	for _, t := range m {
		for _, l := range t.lanes {
			if (l.state == sending || l.maybeStored > 0) && l.producer.id != producerID {
				return true
			}
		}
	}
	return false
}

// everExisted reports whether the cluster ever had a transaction coordinator. In doubt it says yes.
func (c coordinator) everExisted(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, c.client.Timeout.Allowed())
	defer cancel()
	cluster, err := c.client.Metadata(ctx, []string{client.TransactionTopic})
	return err != nil || len(cluster.Topics) == 0 || kafka.Error(cluster.Topics[0].ErrorCode) != kafka.UnknownTopicOrPartition
}
