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

// regain tries to get the fence that Recover had to do without. Until it has it, lanes
// write under another producer id, which nothing here touches. It reports whether it is
// worth another try.
func (k *Kafka) regain(ctx context.Context) (again bool, err error) {
	select {
	case k.fencing <- struct{}{}:
		defer func() { <-k.fencing }()
	default:
		return true, nil // Recover is at it
	}
	k.mu.Lock()
	r := k.withoutFence
	busy := r != nil && k.topics.hasUnsettledBatchOfOther(k.producer.id)
	var offsets map[Partition]int64
	if r != nil {
		offsets = maps.Clone(r.Offsets)
	}
	for p := range k.unfenced {
		delete(offsets, p) // the transaction would not end
	}
	maps.DeleteFunc(offsets, func(p Partition, _ int64) bool {
		_, there := k.progress.registered[p]
		return !there // else it would not begin
	})
	k.mu.Unlock()
	if r == nil || busy {
		return busy, nil
	}
	if r.Holds != nil && !r.Holds() {
		return true, nil // the id may be another relay's by now
	}
	// This asks without changing anything: no transaction has such a producer.
	if err := k.stillOurs(ctx, r.TransactionalID, producer{id: -1, epoch: -1}); err != nil {
		return true, nil
	}
	// An instance that was frozen learns here that it has a successor.
	if err := k.registerProducers(ctx); err != nil {
		return true, nil
	}
	f := &fence{k: k, id: r.TransactionalID, of: r, budget: k.dedup.NewBudget(0).NextStep(true)}
	session, err := f.take(ctx, offsets)
	k.mu.Lock()
	k.contact.sessionHold = nil // delivery does not wait for this
	k.mu.Unlock()
	if err != nil {
		if ctx.Err() != nil || !IsFenced(err) {
			k.log.Debug("still no fence", zap.Error(err))
			return true, nil
		}
		return false, err
	}
	if err := k.adopt(ctx, session); err != nil {
		return true, nil
	}
	k.mu.Lock()
	k.transactional, k.withoutFence, k.protection.Fence, k.protection.NoCoordinator = r.TransactionalID, nil, "", false
	k.mu.Unlock()
	k.log.Info("the fence is back: no older instance can write any more", zap.String("transactional_id", r.TransactionalID), zap.Int64("producer_id", session.id))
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

// coordinates says whether the cluster ever had a transaction coordinator.
func (k *Kafka) coordinates(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, k.client.Timeout.Allowed())
	defer cancel()
	cluster, err := k.client.Metadata(ctx, []string{client.TransactionTopic})
	return err != nil || len(cluster.Topics) == 0 || kafka.Error(cluster.Topics[0].ErrorCode) != kafka.UnknownTopicOrPartition
}
