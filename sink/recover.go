package sink

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// Partition identifies a partition.
type Partition = codec.Partition

// Recovery is what a relay needs to know of its predecessors before it
// publishes.
type Recovery struct {
	// TransactionalID is the same for all relays of one slot, and for no other.
	TransactionalID string
	// Offsets are the partitions that predecessors may have written, each with an
	// offset below which nothing is missing and nothing will come again. It is negative where
	// the partition was gone, see Lost.
	Offsets map[Partition]int64
	// Exact says that every own record from Offsets on belongs to an event that comes again. Such a record then counts
	// as a copy whatever its id.
	Exact bool
	// SlotAhead says that the stream begins after the position at which Offsets were stored; see dedup.Candidate.
	SlotAhead bool
	// Writes are the predecessors' last records below Offsets. A partition that has another record there has lost records.
	Writes map[Partition]dedup.Write
	// EstimatedCommits says that Record.Committed can be later than the real commit, as with polling.
	EstimatedCommits bool
	// Skip are ascending ranges of offsets, each from its first to before its second, whose records will not come again.
	Skip map[Partition][][2]int64
	// Producers are those that predecessors wrote with: only their records are taken
	// for delivered, and only when they say the same. Empty means that they are not
	// known, and that the content decides alone.
	Producers []Producer
	// Inherited are partitions in which another tool may have written what comes
	// again. There the content decides alone.
	Inherited map[Partition]bool
	// IgnoreTraces matches another tool's records without the headers traceparent, tracestate and baggage, which it
	// may have omitted or filled with a span of its own.
	IgnoreTraces bool
	// SchemaIDs say where records have a schema registry's id that says nothing about the event. An event that has no
	// exact copy also matches a copy that differs only in these ids.
	SchemaIDs codec.SchemaIDs
	// VaryingIDs are all schema ids that can differ between two sends. See dedup.OwnEvent.Stable.
	VaryingIDs codec.SchemaIDs
	// InFlightBytes is the largest Options.LimitBytes of the predecessors whose records may come again. It lets
	// Progress pass the scanned records before ReplayOver. Leave it zero unless they all submitted the same
	// records as this sink will, in the same order.
	InFlightBytes int64
	// MaxIDs bounds the events that are remembered of what lies after those
	// offsets. Default 2,000,000, which take about 70 MB.
	MaxIDs int
	// Register must make a partition's offset durable before the first record is
	// sent to it. A nil Register leaves the successor without that knowledge.
	Register func(context.Context, map[Partition]int64) error
	// Admit is called before Register gets the first partitions of a topic. It may be nil.
	Admit Admit
	// Unadmitted are the topics of Offsets that the slot has not written, and that Admit has refused. They are scanned,
	// but stay out of the checkpoint, so their first record is still subject to Admit. See Kafka.AdmitScanned.
	Unadmitted map[string]bool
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
	// the caller wants to know what does not come again of them, see Unmatched. oldest and newest
	// are the times of the records that are our own; it is not asked where there is none.
	// Nil: the caller does not.
	Compare func(ctx context.Context, oldest, newest time.Time) bool
}

// Protection against duplicates of a restart, as far as it is there. An empty
// string means that it is; otherwise it says why not.
type Protection struct {
	Fence string // predecessors that still live cannot write to a partition after this relay has
	Tail  string // what they wrote is known
	// What the next start need not wait for as long: there is no transaction coordinator,
	// or partitions lack a leader or replicas.
	NoCoordinator, NoLeader bool
}

// Recover takes the transactional id from the predecessors, then reads what
// they have written, and lets the sink begin. Records that are there already are
// acked by Submit without being sent.
//
// With Options.AwaitRecovery it must be called before the first Submit, while Run
// is running; and again, with nothing in flight, after another relay may have
// written. It waits for Kafka as long as it takes; its error is ctx's, that of r.Quarantine, or fatal. What
// only protects against repeats is given up after a while, see Protection. Call ClusterID first, so that
// the sink knows whether it may use the fence; see Options.NoFence.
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
	led, err := survey.AwaitLeaders(ctx, r.Offsets, r.InVain.Topics, shortly)
	if err != nil {
		return err
	}
	var noFence string
	err = survey.Retry(ctx, func(call context.Context) (err error) {
		noFence, err = k.client.WhyNoFence(call)
		return err
	})
	if err != nil {
		return err
	}
	if noFence != "" {
		r.TransactionalID = ""
	}
	f := &fence{session: &k.session, id: r.TransactionalID, off: noFence, budget: budget.NextStep(r.InVain.Coordinator)}
	session, err := f.raise(ctx)
	if err != nil {
		return err
	}
	own[session.id] = true // with the same transactional id it is our predecessors', too
	var replaced replacedRecords
	budget.NextStep(r.InVain.Leader)
	onScanned := k.prechecker.beginScan()
	tail, err := survey.ScanTail(ctx, led, dedup.TailOptions{
		MaxEvents: r.MaxIDs, Trusted: producerIDs(r.Producers), Inherited: r.Inherited,
		IgnoreTraces: r.IgnoreTraces, SchemaIDs: r.SchemaIDs, VaryingIDs: r.VaryingIDs,
		Own: own, Takeover: true, AwaitReplicas: noFence == "", OnOwnEvent: replaced.collect, Skip: r.Skip, Writes: r.Writes,
	})
	if err != nil {
		return err
	}
	var quarantine Quarantine
	if r.Quarantine != nil {
		if quarantine, err = r.Quarantine(); err != nil {
			return err
		}
		r.Exact = r.Exact && !quarantine.InReplay
		r.Quarantine = nil // r is kept, and this may refer to much memory
	}
	events := tail.Index.Len()
	repeatedKeys := tail.Index.RepeatedKeys()
	compare := r.Compare != nil && !tail.NewestOwn.IsZero() && r.Compare(ctx, tail.OldestOwn, tail.NewestOwn)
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
	ends := r.Admitted(tail.Ends) // the sink changes both maps, and the tail is read again later
	lost := make(map[Partition]int64)
	maps.Copy(lost, tail.Lost)
	k.progress.begin(ends, tail)
	k.predecessorsWrote = len(ends) > 0
	k.losses.atStart = tail.Anchors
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
	k.unavailable = tail.Skipped.Unavailable()
	k.session.withoutFence = nil
	k.session.recovery = &r
	if f.id == "" && r.TransactionalID != "" {
		k.session.withoutFence = &r
	}
	k.quarantine.begin(quarantine)
	k.lossHolds.begin(quarantine.WaitOnLoss && quarantine.Keep != nil, k.losses.lost)
	onScanned(tail)
	k.brokers.wakeSenders()
	for _, t := range k.topics {
		for _, l := range t.lanes {
			l.producer, l.seq, l.spans = producer{}, 0, nil
			k.offer(l)
		}
	}
	k.mu.Unlock()
	k.log.Info("deduplication scan complete", zap.Int("partitions", len(r.Offsets)), zap.Int("known_events", events), zap.Int("repeated_keys", repeatedKeys),
		zap.Int64("producer_id", session.id), zap.Int16("producer_epoch", session.epoch), zap.Duration("took", time.Since(started)))
	k.logScannedRanges(session, led, tail)
	return nil
}

// logScannedRanges logs the offsets that a scan has covered. They show whether a repeated event's first copy came too late for it.
func (k *Kafka) logScannedRanges(session producer, from map[Partition]int64, tail *dedup.Tail) {
	entry := k.log.Check(zap.DebugLevel, "scanned offset ranges")
	if entry == nil {
		return
	}
	var ranges []zap.Field
	for p, end := range tail.Ends {
		ranges = append(ranges, zap.Int64s(fmt.Sprintf("%s/%d", p.Topic, p.Number), []int64{from[p], end}))
	}
	entry.Write(zap.Int64("producer_id", session.id), zap.Int16("producer_epoch", session.epoch), zap.Dict("ranges", ranges...))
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
