package sink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// transactionTimeout only matters for the fence's empty transaction, which is
// over in milliseconds.
const transactionTimeout = 60 * time.Second

// fence takes the transactional id over from the relay that had it.
//
// Taking the id alone does not stop plain batches of the old epoch: the broker
// compares epochs per partition, and learns of ours by our first write. An empty
// transaction writes its marker to every partition; when it is complete, nothing
// of an older epoch is accepted anywhere.
type fence struct {
	session *session
	id      string // empty: there is none
	of      *Recovery
	off     string          // why there is none
	first   *codec.Producer // of the first empty transaction; nil: there was none
	inVain  bool            // the fence was waited for in vain
	budget  *dedup.Budget
	failed  time.Time // when the fence last failed; zero: it does not
	// unanswered says that a request for an epoch failed: the cluster may have done what it asked for.
	unanswered  bool
	coordinator client.Coordinator
}

// raise gives a producer in any case: without a fence it has no transactional id.
func (f *fence) raise(ctx context.Context, offsets map[Partition]int64) (producer, error) {
	if f.id == "" {
		f.off = cmp.Or(f.off, "no transactional id")
		return f.plain(ctx)
	}
	session, err := f.take(ctx, offsets)
	if f.giveUp(err) {
		return f.plain(ctx)
	}
	return session, err
}

// giveUp gives the fence up if the error means to go on without it. It says whether it did.
func (f *fence) giveUp(err error) bool {
	given, ok := errors.AsType[*noFenceError](err)
	if !ok {
		return false
	}
	why, hint := given.explain()
	f.session.log.Warn("cannot fence earlier relays: delivery is at-least-once", zap.String("transactional_id", f.id), zap.String("reason", why),
		zap.Stringer("hint", hint))
	f.off, f.id, f.inVain = given.Error(), "", !errors.Is(err, kafka.TransactionalIDAuthorizationFailed)
	return true
}

// take gives a producer with the transactional id, after which no predecessor can write
// to the partitions. Its error is a noFenceError where the cluster does not let us.
//
// The cluster ends a transaction after transactionTimeout, and then refuses the producer that has begun it, as if another relay
// had the id. A relay that was cut off for that long begins again, once, if no other has claimed the checkpoint.
func (f *fence) take(ctx context.Context, offsets map[Partition]int64) (producer, error) {
	session, err := f.takeOnce(ctx, offsets)
	if IsFenced(err) && f.of.stillClaimed(ctx) {
		f.session.log.Info("Kafka aborted the fencing transaction; retrying", zap.String("transactional_id", f.id), zap.Error(err))
		session, err = f.takeOnce(ctx, offsets)
	}
	return session, err
}

// stillClaimed says whether the caller can still make something durable, which no relay can that has a successor.
// One that reads the tables has no stream, so Holds says nothing of it.
func (r *Recovery) stillClaimed(ctx context.Context) bool {
	return r.Register != nil && (r.Rows || r.Holds == nil || r.Holds()) && r.Register(ctx, nil) == nil
}

func (f *fence) takeOnce(ctx context.Context, offsets map[Partition]int64) (producer, error) {
	session, err := f.init(ctx, producer{id: -1, epoch: -1})
	if err != nil || len(offsets) == 0 {
		return session, err
	}
	if f.first == nil {
		f.first = &codec.Producer{ID: session.id, Epoch: session.epoch}
	}
	if err := f.emptyTransaction(ctx, session, offsets); err != nil {
		return producer{}, err
	}
	// Answers CONCURRENT_TRANSACTIONS until all markers are written.
	if session, err = f.init(ctx, session); err != nil {
		return producer{}, err
	}
	return session, failpoint.Fail("sink.fence-done")
}

// plain is an idempotent producer without an id of its own.
func (f *fence) plain(ctx context.Context) (producer, error) {
	return f.init(ctx, producer{id: -1, epoch: -1})
}

// init asks for a producer session until it gets one.
func (f *fence) init(ctx context.Context, own producer) (producer, error) {
	var session producer
	err := f.try(ctx, func(call context.Context) error {
		given, err := f.session.coordinator.askProducer(call, f.id, own)
		f.unanswered = f.unanswered || err != nil && client.Classify(err).Class != client.Fenced
		if err == nil {
			err = failpoint.Fail("sink.fence-begun")
		}
		if err == nil {
			session = given
		}
		return err
	})
	return session, err
}

func (f *fence) emptyTransaction(ctx context.Context, own producer, offsets map[Partition]int64) error {
	added := false
	batch := make(map[string][]kafka.AddPartitionToTxn)
	n := 0
	flush := func() error {
		if n == 0 {
			return nil
		}
		ok, err := f.add(ctx, own, batch)
		added = added || ok
		batch, n = make(map[string][]kafka.AddPartitionToTxn), 0
		return err
	}
	for p := range offsets {
		batch[p.Topic] = append(batch[p.Topic], kafka.AddPartitionToTxn{Partition: int(p.Number)})
		if n++; n == client.PartitionsPerRequest {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	if err := flush(); err != nil || !added {
		return err
	}
	return f.try(ctx, func(call context.Context) error {
		response, err := f.session.coordinator.client.API.EndTxn(call, &kafka.EndTxnRequest{
			TransactionalID: f.id, ProducerID: int(own.id), ProducerEpoch: int(own.epoch), Committed: true,
		})
		if err == nil {
			err = response.Error
		}
		if err == nil {
			err = failpoint.Fail("sink.fence-ended")
		}
		return err
	})
}

// add adds partitions to the transaction. Those that are not there any more, or
// that we may not write, cannot have been written by a predecessor that lives
// either; they are left out.
func (f *fence) add(ctx context.Context, own producer, topics map[string][]kafka.AddPartitionToTxn) (added bool, err error) {
	var unknown dedup.Grace
	err = f.try(ctx, func(call context.Context) error {
		response, err := f.session.coordinator.client.API.AddPartitionsToTxn(call, &kafka.AddPartitionsToTxnRequest{
			TransactionalID: f.id, ProducerID: int(own.id), ProducerEpoch: int(own.epoch), Topics: topics,
		})
		if err != nil {
			return err
		}
		bad := make(map[Partition]bool)
		var retry error
		var refusing []string
		for name, partitions := range response.Topics {
			for _, p := range partitions {
				switch {
				case p.Error == nil, errors.Is(p.Error, kafka.Error(55)): // OPERATION_NOT_ATTEMPTED: another one was refused
				case errors.Is(p.Error, kafka.UnknownTopicOrPartition) && unknown.Within(dedup.MetadataGrace):
					retry = p.Error
				case errors.Is(p.Error, kafka.UnknownTopicOrPartition), errors.Is(p.Error, kafka.TopicAuthorizationFailed):
					bad[Partition{Topic: name, Number: int32(p.Partition)}] = true
				case errors.Is(p.Error, kafka.InvalidTopic):
					refusing = append(refusing, name)
				default:
					retry = p.Error
				}
			}
		}
		if len(refusing) > 0 {
			slices.Sort(refusing)
			return &refusingTopicsError{slices.Compact(refusing)}
		}
		if retry != nil {
			return retry
		}
		if len(bad) == 0 {
			added = len(topics) > 0
			return failpoint.Fail("sink.fence-added")
		}
		topics = without(topics, bad)
		if len(topics) == 0 {
			return nil
		}
		return kafka.ConcurrentTransactions // try again, without the bad partitions
	})
	return added, err
}

func without(topics map[string][]kafka.AddPartitionToTxn, bad map[Partition]bool) map[string][]kafka.AddPartitionToTxn {
	left := make(map[string][]kafka.AddPartitionToTxn)
	for name, partitions := range topics {
		for _, p := range partitions {
			if !bad[Partition{Topic: name, Number: int32(p.Partition)}] {
				left[name] = append(left[name], p)
			}
		}
	}
	return left
}

// givesUp says whether delivery goes on without the fence. A cluster that never had a
// transaction coordinator gives none soon, and no predecessor had the id.
func (f *fence) givesUp(ctx context.Context, err error) bool {
	exceeded := f.budget.Charge(&f.failed)
	switch {
	case errors.Is(err, kafka.TransactionalIDAuthorizationFailed), errors.Is(err, kafka.InvalidTopic), exceeded:
		return true
	case errors.Is(err, kafka.GroupCoordinatorNotAvailable), errors.Is(err, kafka.NotCoordinatorForGroup):
		return f.budget.Spent() > f.session.timing.protectNew && !f.session.coordinator.everExisted(ctx)
	}
	return false
}

// try repeats a call to the coordinator until it succeeds. For a fence it gives up when
// the transactional id or a topic is refused, or the budget is exceeded; being fenced is fatal.
func (f *fence) try(ctx context.Context, call func(context.Context) error) error {
	for attempt := 1; ; attempt++ {
		began := time.Now()
		routed := ctx
		if f.id != "" || f.inVain { // after a silent coordinator, a bootstrap connection would hide unreachable advertised addresses
			routed = f.coordinator.Pin(ctx)
		}
		err := f.session.coordinator.client.Timeout.Ask(routed, call)
		if err == nil {
			f.failed = time.Time{}
			f.session.mu.Lock()
			f.session.contact.sessionHold = nil
			f.session.contact.onResponse()
			f.session.mu.Unlock()
			return nil
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if !errors.Is(err, kafka.ConcurrentTransactions) {
			f.coordinator.Forget()
		}
		v := client.Classify(err)
		if v.Class == client.Fenced {
			return &FencedError{f.id, err}
		}
		if f.id != "" && f.givesUp(ctx, err) {
			given := &noFenceError{err: err, id: f.id}
			if client.NoCoordinator(err) {
				given.hint = f.session.coordinator.client.CoordinatorHint(ctx, client.TransactionTopic, "transaction.state.log.replication.factor and transaction.state.log.min.isr")
			}
			return given
		}
		if _, answered := errors.AsType[kafka.Error](err); answered && f.id != "" {
			v.Hint = v.Hint.Or("If this persists for %s, walpost publishes without fencing earlier relays", f.session.timing.protect.Total)
		}
		if v.Class != client.Passing || attempt > youngBroker || v.MaybeStored || v.StaleMetadata {
			f.session.contact.onFailure(&f.session.contact.sessionHold, v, err)
		}
		if v.StaleMetadata {
			signal(f.session.refresh) // the coordinator may be on a broker that is new
		}
		wait := f.session.timing.Backoff(v.Class, attempt)
		if f.id != "" { // the pause after an unknown error can be longer than all the time for the fence
			wait = min(wait, max(f.budget.Left(), f.session.timing.RetryMin))
		}
		if errors.Is(err, kafka.ConcurrentTransactions) {
			wait = min(wait, max(20*time.Millisecond-time.Since(began), 0)) // the round trip counts as a pause
		}
		if retry.Wait(ctx, wait) != nil {
			return context.Cause(ctx)
		}
	}
}

// FencedError says that another relay of the same slot has taken over.
type FencedError struct {
	TransactionalID string
	Err             error
}

func (e *FencedError) Error() string {
	return fmt.Sprintf("another relay took over the transactional id %q: %v", e.TransactionalID, e.Err)
}

// Hint says what to do.
func (e *FencedError) Hint() string { return e.Remedy().String() }

// Remedy returns the hint as steps, for walpost's own output.
func (e *FencedError) Remedy() *problem.Remedy {
	return problem.If("the takeover was unintended", "stop the other instance and restart this one").
		Or("if there is no other instance, Kafka has lost the id's state, as after a disk rollback, and a restart is enough").
		Or("If the other instance serves another database created from the same disk image, with the same slot name, %q gives this one its own id",
			walpost.InitCopy)
}

// Unwrap gives the cause.
func (e *FencedError) Unwrap() error { return e.Err }

// IsFenced says whether an error of Run or Recover means that another relay of
// the same slot writes now.
func IsFenced(err error) bool {
	if _, ok := errors.AsType[*FencedError](err); ok {
		return true
	}
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Verdict.Class == Fenced
}

// refusingTopicsError names the topics that cannot be part of a transaction.
type refusingTopicsError struct{ topics []string }

func (e *refusingTopicsError) Error() string {
	const mostNamed = 5
	names := strings.Join(e.topics[:min(len(e.topics), mostNamed)], ", ")
	if len(e.topics) > mostNamed {
		names += " and others"
	}
	return "Kafka refuses the fencing transaction for " + names + " (INVALID_TOPIC_EXCEPTION), as it does for diskless topics"
}

// Unwrap returns Kafka's error code.
func (e *refusingTopicsError) Unwrap() error { return kafka.InvalidTopic }

// noFenceError says that the cluster gives us no fence.
type noFenceError struct {
	err  error
	id   string
	hint string // to a coordinator, if there is none
}

func (e *noFenceError) Error() string {
	cause, hint := e.explain()
	return cause + "; " + hint.String()
}

// explain returns why there is no fence, and what to do.
func (e *noFenceError) explain() (cause string, hint *problem.Remedy) {
	_, answered := errors.AsType[kafka.Error](e.err)
	switch {
	case e.hint != "":
		return "the cluster has no transaction coordinator", problem.Plain(e.hint)
	case errors.Is(e.err, kafka.TransactionalIDAuthorizationFailed):
		return client.ErrorText(e.err), problem.Do("grant WRITE on the TransactionalId %s to walpost's principal", e.id)
	case errors.Is(e.err, kafka.InvalidTopic):
		return e.err.Error(), problem.Do("use only topics that support transactions, or let consumers ignore repeated event ids").
			Then("No topic is fenced while one that walpost has used refuses them")
	case errors.Is(e.err, kafka.ConcurrentTransactions):
		return "the last transaction of walpost's transactional id cannot complete: one of its partitions has no leader or too few replicas",
			problem.Do("start the brokers that host the partition, or lower min.insync.replicas of the topic to the number of remaining replicas").
				Or("If no replica is missing, check the broker logs for a topic that refuses the transaction marker (as with " +
					"max.message.bytes=0), fix the topic, and restart that broker")
	case errors.Is(e.err, kafka.UnknownTopicOrPartition):
		return "a previously used topic was deleted, or is not yet known to all brokers", problem.Do("no action is needed: walpost retries fencing automatically")
	case !answered && client.Classify(e.err).Reason != client.ReasonConnection: // a broker also closes the connection on a request that it does not know
		return client.ErrorText(e.err), client.Classify(e.err).Hint
	}
	return client.ErrorText(e.err), problem.Do("walpost retries automatically").
		Or("If this persists, check the broker logs and that the brokers support transactions")
}

// Unwrap gives the cause.
func (e *noFenceError) Unwrap() error { return e.err }
