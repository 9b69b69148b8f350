package sink

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/segmentio/kafka-go"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/kafka/client"
)

// What only protects against repeats must not stop delivery (I10): fence and tail get
// some time, then the sink goes on without them. Protection says so.
//
//	what is missing                          waits       what is off
//	a transaction coordinator                5 s         the fence (30 s if the cluster had one, or does not say)
//	a written partition's leader             30 s        fence and tail, there
//	its replicas, below min.insync.replicas  30 s        the fence, and the tail there
//	a written topic, which was deleted       10 to 20 s  fence and tail, there (1 to 2 s at later starts)
//	read speed, under a quota                30 s        the tail
//	READ on a topic                          -           the tail, there
//	a partition rejects our producer id      -           the fence, until a start after producer.id.expiration.ms
//
// A start waits 30 s in all, and up to 2 s more for each further cause. The checkpoint records what was
// waited for in vain, and the next start waits only 2 s for that.

// patience is how long protections may fail while the cluster serves us otherwise: all those
// of a start together.
type patience struct {
	k *Kafka

	mu      sync.Mutex
	limit   time.Duration
	spent   time.Duration
	counted time.Time // up to which spent goes: several may fail at the same time
}

func (k *Kafka) patience() *patience { return &patience{k: k, limit: k.timing.protect} }

// next gives another protection what is left, and a little in any case. It gets no more than
// that where the last start has waited for it in vain.
func (p *patience) next(inVain bool) *patience {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.limit = p.spent + p.k.timing.protectAgain
	if !inVain {
		p.limit = max(p.limit, p.k.timing.protect)
	}
	return p
}

func (p *patience) soFar() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.spent
}

// left is how much longer a protection may fail.
func (p *patience) left() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.limit - p.spent
}

// over is called after each failure. The time of the last one is the caller's, and zero
// before the first.
func (p *patience) over(last *time.Time) bool {
	spent := p.failing(last)
	p.mu.Lock()
	defer p.mu.Unlock()
	return spent > p.limit
}

// failing is how long the protection has failed, for callers that have a limit of their own.
func (p *patience) failing(last *time.Time) time.Duration {
	p.k.mu.Lock()
	served := p.k.outage == nil && !p.k.lastAnswer.IsZero()
	p.k.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	now, from := time.Now(), *last
	if from.Before(p.counted) {
		from = p.counted
	}
	switch {
	case !served:
		p.spent = 0
	case p.k.client.Timeout.GrewSince(*last): // the protection has not failed: the sink has waited too briefly
	case !last.IsZero():
		p.spent += now.Sub(from)
	}
	*last, p.counted = now, now
	return p.spent
}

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
	busy := r != nil && k.writesUnderAnother()
	var offsets map[Partition]int64
	if r != nil {
		offsets = maps.Clone(r.Offsets)
	}
	for p := range k.unfenced {
		delete(offsets, p) // the transaction would not end
	}
	maps.DeleteFunc(offsets, func(p Partition, _ int64) bool {
		_, there := k.registered[p]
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
	f := &fence{k: k, id: r.TransactionalID, of: r, patience: k.patience().next(true)}
	session, err := f.take(ctx, offsets)
	k.mu.Lock()
	k.sessionHold = nil // delivery does not wait for this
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

// writesUnderAnother says whether a batch is not settled that has an older producer id:
// a fence could shut it out. The mutex is held.
func (k *Kafka) writesUnderAnother() bool {
	for _, t := range k.topics {
		for _, l := range t.lanes {
			if (l.state == sending || l.maybeStored > 0) && l.producer.id != k.producer.id {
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

var errOffline = errors.New("it has no leader: start its broker")

// led waits until the partitions have leaders, as after an election, and leaves those
// out that have none for longer: a transaction over them would not end. It also leaves
// out the topics that the last relay took for deleted, if the cluster still does not know them.
func (t *tail) led(ctx context.Context, offsets map[Partition]int64, deleted []string) (led map[Partition]int64, err error) {
	if len(offsets) == 0 {
		return nil, nil
	}
	partitions := slices.Collect(maps.Keys(offsets))
	var offline, unknown []Partition
	var failed, missed time.Time
	err = t.again(ctx, func(call context.Context) error {
		l, err := t.k.client.Leaders(call, client.Partitions(partitions))
		if err != nil {
			return err
		}
		led, offline = maps.Clone(offsets), nil
		for p, err := range l.Leaderless {
			switch {
			case errors.Is(err, kafka.LeaderNotAvailable):
				delete(led, p)
				offline = append(offline, p)
			case offsets[p] == gone && errors.Is(err, kafka.UnknownTopicOrPartition):
				delete(led, p) // it still is
			}
		}
		if len(offline) > 0 && !t.patience.over(&failed) {
			return fmt.Errorf("%s/%d: %w", offline[0].Topic, offline[0].Number, kafka.LeaderNotAvailable)
		}
		if unknown = stillUnknown(l, led, deleted); len(unknown) > 0 {
			if missed.IsZero() {
				missed = time.Now()
			}
			if time.Since(missed) < shortly {
				return fmt.Errorf("%s: %w", unknown[0].Topic, kafka.UnknownTopicOrPartition)
			}
		}
		return nil
	})
	for _, p := range unknown {
		delete(led, p)
		t.skip(p, kafka.UnknownTopicOrPartition)
	}
	for _, p := range offline {
		t.skip(p, errOffline)
	}
	for p, offset := range led {
		led[p] = max(offset, 0) // one that was gone is back
	}
	return led, err
}

// offline are the partitions that could not be fenced: where one lost its leader in
// between, the cluster ends the transaction without it.
func (t *tail) offline() map[Partition]bool {
	all := make(map[Partition]bool)
	for p, why := range t.broken {
		if errors.Is(why, errOffline) {
			all[p] = true
		}
	}
	return all
}
