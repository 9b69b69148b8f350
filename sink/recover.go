package sink

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// Partition of a topic.
type Partition struct {
	Topic  string
	Number int32
}

// Recovery is what a relay needs to know of its predecessors before it
// publishes.
type Recovery struct {
	// TransactionalID is the same for all relays of one slot, and for no other.
	TransactionalID string
	// Offsets are the partitions that predecessors may have written, each with an
	// offset below which nothing is missing and nothing will come again. It is negative where
	// the partition was gone, see Lost.
	Offsets map[Partition]int64
	// Producers are those that predecessors wrote with: only their records are taken
	// for delivered, and only when they say the same. Empty means that they are not
	// known, and that the content decides alone.
	Producers []Producer
	// Inherited are partitions in which another tool may have written what comes
	// again. There the content decides alone.
	Inherited map[Partition]bool
	// MaxIDs bounds the events that are remembered of what lies after those
	// offsets. Default 2,000,000, which take about 70 MB.
	MaxIDs int
	// Register must make a partition's offset durable before the first record is
	// sent to it. A nil Register leaves the successor without that knowledge.
	Register func(context.Context, map[Partition]int64) error
	// RegisterProducers must make the list durable, in the place of the one before,
	// before the first record is sent under the last of it.
	RegisterProducers func(context.Context, []Producer) error
	// Holds says whether the caller still has what makes it the only relay. Without that
	// a transactional id that was not to be had is not asked for again. Nil: always.
	Holds func() bool
	// Quarantine gives what takes the records that would hold a partition or a topic for good. It is called when the
	// tails are read, so the caller can read a large one meanwhile. Its error ends Recover. Nil: there is none.
	Quarantine func() (Quarantine, error)
	// Rows says that the tables are read, and not the stream: what is in quarantine comes, too.
	Rows bool
	// InVain says what the last relay has waited for in vain.
	InVain struct {
		Coordinator, Leader bool
		Topics              []string // see Status.Deleted
	}
	// Compare is asked once the tails are read, before anything is made durable: whether
	// the caller wants to know what does not come again of them, see Unmatched. newest is
	// the time of the newest record that is our own; it is not asked where there is none.
	// Nil: the caller does not.
	Compare func(ctx context.Context, newest time.Time) bool
}

// Protection against duplicates of a restart, as far as it is there. An empty
// string means that it is; otherwise it says why not.
type Protection struct {
	Fence string // predecessors that still live cannot write any more
	Tail  string // what they wrote is known
	// What the next start need not wait for as long: there is no transaction coordinator,
	// or partitions have no leader.
	NoCoordinator, NoLeader bool
}

// transactionTimeout only matters for the fence's empty transaction, which is
// over in milliseconds.
const transactionTimeout = 60 * time.Second

// Recover makes sure that no predecessor can write any more, then reads what
// they have written, and lets the sink begin. Records that are there already are
// acked by Submit without being sent.
//
// With Options.AwaitRecovery it must be called before the first Submit, while Run
// is running; and again, with nothing in flight, after another relay may have
// written. It waits for Kafka as long as it takes; its error is ctx's, that of r.Quarantine, or fatal. What
// only protects against repeats is given up after a while, see Protection.
func (k *Kafka) Recover(ctx context.Context, r Recovery) error {
	defer k.disconnect()
	if r.MaxIDs <= 0 {
		r.MaxIDs = dedup.DefaultMaxEvents
	}
	select {
	case k.session.fencing <- struct{}{}:
		defer func() { <-k.session.fencing }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	started := time.Now()
	tried := k.registrar.begin(&r)
	budget := k.dedup.StartupBudget()
	k.mu.Lock()
	own := producerIDs(r.Producers, k.session.producers.own)
	k.mu.Unlock()
	survey := k.dedup.Survey(budget.NextStep(r.InVain.Leader))
	led, err := survey.AwaitLeaders(ctx, rekey[client.Partition](r.Offsets), r.InVain.Topics, shortly)
	if err != nil {
		return err
	}
	f := &fence{session: &k.session, id: r.TransactionalID, of: &r, budget: budget.NextStep(r.InVain.Coordinator)}
	session, err := f.raise(ctx, rekey[Partition](led))
	if err != nil {
		return err
	}
	own[session.id] = true // with the same transactional id it is our predecessors', too
	var replaced replacedRecords
	budget.NextStep(false)
	tail, err := survey.ScanTail(ctx, led, dedup.TailOptions{
		MaxEvents: r.MaxIDs, Trusted: producerIDs(r.Producers), Inherited: rekey[client.Partition](r.Inherited),
		Own: own, Fence: f.first, OnOwnEvent: replaced.collect,
	})
	if err != nil {
		return err
	}
	var quarantine Quarantine
	if r.Quarantine != nil {
		if quarantine, err = r.Quarantine(); err != nil {
			return err
		}
		r.Quarantine = nil // r is kept, and this may refer to much memory
	}
	events := tail.Index.Len()
	compare := r.Compare != nil && !tail.NewestOwn.IsZero() && r.Compare(ctx, tail.NewestOwn)
	k.mu.Lock()
	k.session.producers.begin(&r, session)
	k.mu.Unlock()
	if err := k.session.registerProducers(ctx); err != nil {
		return err
	}
	awaitRegistered(ctx, tried)
	k.mu.Lock()
	k.session.current, k.session.owned, k.contact.sessionHold = session, session, nil
	k.session.transactionalID = f.id
	k.session.unanswered = false
	k.replay = newReplay(&r, tail, compare, replaced.list)
	ends, lost := rekey[Partition](tail.Ends), rekey[Partition](tail.Lost)
	k.progress.readEnds, k.progress.inherited, k.predecessorsWrote, k.losses.atStart = ends, nil, len(ends) > 0, tail.LastOwn
	maps.Copy(k.progress.registered, lost)
	maps.Copy(k.progress.registered, ends)
	maps.DeleteFunc(k.progress.registered, func(p Partition, at int64) bool { return at == gone || r.Offsets[p] == gone }) // if it comes back, that is made durable first

	for p, at := range k.losses.lost { // what the relay has not fetched with Lost yet
		if _, again := lost[p]; !again {
			lost[p] = at
		}
	}
	k.losses.lost = lost
	k.session.fenceOff, k.session.noCoordinator = f.off, f.inVain
	k.scanOff, k.quotaSlowed = tail.Incomplete(), tail.Skipped.Throttled()
	k.losses.deleted = tail.Skipped.DeletedTopics(tail.Ends)
	k.session.unfenced, k.session.withoutFence, k.session.recovery = rekey[Partition](tail.Skipped.Offline()), nil, &r
	if f.id == "" && r.TransactionalID != "" {
		k.session.withoutFence = &r
	}
	k.progress.ackedLanes = make(map[*lane]struct{})
	k.quarantine.begin(quarantine)
	k.lossHolds.begin(quarantine.WaitOnLoss && quarantine.Keep != nil, k.losses.lost)
	k.brokers.wakeSenders()
	for _, t := range k.topics {
		for _, l := range t.lanes {
			l.producer, l.seq, l.batchEnds = producer{}, 0, nil
			k.offer(l)
		}
	}
	k.mu.Unlock()
	k.log.Info("recovered", zap.Int("partitions", len(r.Offsets)), zap.Int("known_events", events),
		zap.Int64("producer_id", session.id), zap.Int16("producer_epoch", session.epoch), zap.Duration("took", time.Since(started)))
	return nil
}

// newDedupReader returns a reader that reports its failures in the sink's status.
func newDedupReader(k *Kafka) *dedup.Reader {
	r := dedup.NewReader(k.client)
	r.Log, r.Limits, r.OnRetry, r.OnUnreadable = k.log, &k.timing.protect, k.askMetadata, k.readACLs.onDenied
	r.Serving = func() bool {
		k.mu.Lock()
		defer k.mu.Unlock()
		return k.contact.outage == nil && !k.contact.lastAnswer.IsZero()
	}
	r.OnAttempt = func(err error) {
		if err != nil {
			k.contact.onFailure(&k.contact.sessionHold, client.Classify(err), err)
			return
		}
		k.mu.Lock()
		defer k.mu.Unlock()
		k.contact.sessionHold = nil
	}
	return r
}

func producerIDs(lists ...[]Producer) map[int64]bool {
	ids := make(map[int64]bool)
	for _, p := range slices.Concat(lists...) {
		ids[p.ID] = true
	}
	return ids
}

// ClusterID names the cluster, once it answers.
func (k *Kafka) ClusterID(ctx context.Context) (string, error) {
	defer k.disconnect()
	var id string
	err := k.dedup.Survey(nil).Retry(ctx, func(call context.Context) error {
		cluster, err := k.client.Metadata(call, []string{})
		if err == nil {
			id = cluster.ClusterID
		}
		return err
	})
	return id, err
}

// Reach is ClusterID for commands, whose user waits. Its error says why the cluster does not answer.
func (k *Kafka) Reach(ctx context.Context, within time.Duration) (cluster string, err error) {
	call, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	if cluster, err = k.ClusterID(call); err == nil || ctx.Err() != nil {
		return cluster, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.contact.sessionHold != nil {
		return "", k.contact.sessionHold.Err
	}
	return "", failure("", -1, client.Classify(err), client.ErrorText(err))
}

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
	unanswered bool
}

// raise gives a producer in any case: without a fence it has no transactional id.
func (f *fence) raise(ctx context.Context, offsets map[Partition]int64) (producer, error) {
	if f.id == "" {
		f.off = "no transactional id"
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
	f.session.log.Warn("no fence against predecessors: delivery is at-least-once", zap.String("transactional_id", f.id), zap.String("reason", why), zap.String("hint", hint))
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
		f.session.log.Info("the cluster has ended the fence's transaction: it begins again", zap.String("transactional_id", f.id), zap.Error(err))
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
		for name, partitions := range response.Topics {
			for _, p := range partitions {
				switch {
				case p.Error == nil, errors.Is(p.Error, kafka.Error(55)): // OPERATION_NOT_ATTEMPTED: another one was refused
				case errors.Is(p.Error, kafka.UnknownTopicOrPartition) && unknown.Within(dedup.MetadataGrace):
					retry = p.Error
				case errors.Is(p.Error, kafka.UnknownTopicOrPartition), errors.Is(p.Error, kafka.TopicAuthorizationFailed):
					bad[Partition{name, int32(p.Partition)}] = true
				default:
					retry = p.Error
				}
			}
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
			if !bad[Partition{name, int32(p.Partition)}] {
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
	case errors.Is(err, kafka.TransactionalIDAuthorizationFailed), exceeded:
		return true
	case errors.Is(err, kafka.GroupCoordinatorNotAvailable), errors.Is(err, kafka.NotCoordinatorForGroup):
		return f.budget.Spent() > f.session.timing.protectNew && !f.session.coordinator.everExisted(ctx)
	}
	return false
}

// try repeats a call to the coordinator until it succeeds. For a fence it gives up when
// the transactional id is refused, or the budget is exceeded; being fenced is fatal.
func (f *fence) try(ctx context.Context, call func(context.Context) error) error {
	for attempt := 1; ; attempt++ {
		err := f.session.coordinator.client.Timeout.Ask(ctx, call)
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
			v.Hint += fmt.Sprintf(". If this lasts for %s, walpost publishes without its fence against older instances", f.session.timing.protect.Total)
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
			wait = min(wait, 20*time.Millisecond)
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
func (e *FencedError) Hint() string {
	return "the other instance relays now; if it should not, stop it and start this one again. " +
		"If no other one runs, Kafka has lost what it knew of the id, as on a disk that was set back: start this one again. " +
		`If it relays another database, the two servers were made from one disk image, and their slots have one name: "walpost init --copy" gives this one an id of its own`
}

// Unwrap gives the cause.
func (e *FencedError) Unwrap() error { return e.Err }

// IsFenced says whether an error of Run or Recover means that another relay of
// the same slot writes now.
func IsFenced(err error) bool {
	if _, ok := errors.AsType[*FencedError](err); ok {
		return true
	}
	e, ok := errors.AsType[*DeliveryError](err)
	return ok && e.Class == Fenced
}
