package sink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sort"
	"sync"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// Options of a Kafka sink. The zero value of a field is its default.
type Options struct {
	Brokers  []string // host:port, required
	ClientID string
	Security client.Security

	// Compression is none, gzip, snappy, lz4 or zstd; default none.
	Compression string
	// Partitioner chooses the partition for ByKey: murmur2 as in the Java client, crc32 as in
	// librdkafka, fnv1a as in sarama, or kafkajs-legacy as in KafkaJS before 2.0. Default murmur2.
	Partitioner string
	// LimitBytes bounds the memory of all records in flight; Submit blocks above
	// it. Records above 1 MiB have as much again to themselves. Default 6 MiB.
	LimitBytes int64
	// MaxBatchBytes bounds a partition's batch before compression; a larger
	// record goes alone. Default 1,000,000, just below Kafka's own default.
	MaxBatchBytes int
	// MaxRequestBytes bounds the batches of one request. Default 1,000,000.
	MaxRequestBytes int
	// RefuseOversize makes MaxRequestBytes hold for a single record, too: a larger one is refused
	// as RequestTooLarge without being sent. Otherwise it goes alone, and the broker decides.
	RefuseOversize bool
	// MaxInFlight bounds the unanswered requests on one connection, and so the batches that a partition
	// has in flight. From 1 to 5; default 5.
	MaxInFlight int
	// RequestTimeout bounds one request on this side; a broker whose answers come later
	// is given more. For the replicas of a batch it waits four fifths of it. Default 10 s.
	RequestTimeout time.Duration
	Topics         TopicPolicy
	// LateAfter is how old a record may be when it is first sent. An older one gets the time
	// of sending: Kafka removes records by their time, and would do so at once where the
	// topic's retention is over. Zero: any age.
	LateAfter time.Duration
	// AwaitRecovery makes the sink send nothing before Recover was called.
	AwaitRecovery bool
	// NoFence makes the sink an ordinary idempotent producer: it ignores Recovery.TransactionalID, and sends no
	// transactional request. On Redpanda, which it recognizes by the cluster's id, it always is one.
	NoFence bool

	// Acked is told of settled records, from several goroutines. The slice is
	// the sink's again when the call returns. Required.
	Acked    func([]Ack)
	Observer Observer
	Log      *zap.Logger
	// Dial replaces the dialer, for tests that put a fault in the way.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
}

// TopicPolicy says what happens when a topic does not exist.
type TopicPolicy struct {
	// Create makes missing topics. Otherwise the records of a missing topic
	// wait until an operator creates it.
	Create bool
	// Most bounds how many it makes. Zero: nothing does.
	Most int
	// Ask lets a broker with auto.create.topics.enable make them, as it does for
	// Kafka's Java client.
	Ask               bool
	Partitions        int // 0: the broker's default
	ReplicationFactor int // 0: the broker's default
	Configs           map[string]string
	// Groups give some topics other settings. The first group that matches a topic applies.
	Groups []TopicGroup
}

// Kafka delivers to a Kafka cluster with acks=all and idempotent batches.
// Nothing weaker can be configured.
//
// Every partition is a lane. Each broker has senders that carry many lanes in one request. Batches grow
// with the load, and the number of requests in flight grows with the time that an acknowledgement takes.
type Kafka struct {
	kafkaClient
	group *errgroup.Group

	refresh   chan struct{} // a token asks for fresh metadata
	readBacks chan struct{} // a token announces a lane's new readBack
	encoding  chan struct{} // limits the senders that encode at once, and so their buffers

	// mu guards the fields below, and all topics, lanes and brokers. Exported methods take it.
	// A method that needs it, and does not take it, says "The mutex is held". A lane in the state sending
	// belongs to its sender, which reads its records and its sequence without the mutex.
	mu      sync.Mutex
	limiter *logLimiter
	closed  bool

	// Records and where they go.
	buffer    buffer
	topics    topicMap
	lookahead lookahead
	brokers   brokerMap
	encoders  []*encoder // unused ones
	reporter  storedReporter
	retries   retryQueue
	holds     holdSet
	created   int    // topics that the sink has created
	probed    int    // topics that TopicUsable has added since the last metadata refresh began
	acked     uint64 // records
	lastAck   time.Time

	// The cluster.
	contact      contact
	cluster      string    // its id; empty until it is known
	namedCluster string    // the id of the cluster to which the configured addresses led last; empty if unknown
	certificate  error     // see Status.Certificate
	beat         time.Time // when the metadata loop last ran
	askedOther   time.Time // when a hold last made the sink switch to another broker for metadata

	// What this relay needs from its predecessors, and the next one from it.
	session           session
	permission        permission
	progress          progress
	registrar         registrar
	readACLs          readACLProbe
	replay            replay             // events in Kafka that PostgreSQL sends again
	alreadyThere      []Ack              // of waiting records that turned out to be in Kafka
	predecessorsWrote bool               // earlier relays have written to this cluster
	scanOff           string             // see Protection.Tail
	unavailable       map[Partition]bool // see dedup.Skipped.Unavailable; a partition leaves it with its first acknowledgement
	quotaSlowed       bool               // a quota has slowed the deduplication scan, and will at the next start

	// Quarantine and lost records.
	quarantine quarantine
	caller     callerWait
	losses     lossDetector
	lossHolds  lossHolds
	prechecker prechecker
}

// New checks the options and connects to nothing yet.
func New(opt Options) (*Kafka, error) {
	if opt.Acked == nil {
		return nil, errors.New("sink: Acked is required")
	}
	if opt.LimitBytes == 0 {
		opt.LimitBytes = 6 << 20
	}
	if opt.MaxBatchBytes == 0 {
		opt.MaxBatchBytes = 1_000_000
	}
	if opt.MaxRequestBytes == 0 {
		opt.MaxRequestBytes = 1_000_000
	}
	if opt.MaxInFlight = cmp.Or(opt.MaxInFlight, maxInFlight); opt.MaxInFlight < 1 || opt.MaxInFlight > maxInFlight {
		return nil, fmt.Errorf("sink: MaxInFlight is %d: use 1 to %d", opt.MaxInFlight, maxInFlight)
	}
	if opt.RequestTimeout == 0 {
		opt.RequestTimeout = client.DefaultRequestTimeout
	}
	if opt.Log == nil {
		opt.Log = zap.NewNop()
	}
	if opt.Observer == nil {
		opt.Observer = noObserver{}
	}
	if _, err := newEncoder(opt.Compression); err != nil {
		return nil, err
	}
	if opt.Partitioner != "" && !slices.Contains(codec.Partitioners, codec.Partitioner(opt.Partitioner)) {
		return nil, fmt.Errorf("unknown partitioner %q: use one of %v", opt.Partitioner, codec.Partitioners)
	}
	k := &Kafka{
		kafkaClient: kafkaClient{opt: opt, log: opt.Log, observer: opt.Observer, timing: usualTiming()},
		encoding:    make(chan struct{}, 2),
		refresh:     make(chan struct{}, 1),
		readBacks:   make(chan struct{}, 1),
		topics:      make(topicMap),
		lookahead:   lookahead{topics: make(map[string]bool)},
		brokers:     make(brokerMap),
		limiter:     newLogLimiter(opt.Log),
		buffer:      newBuffer(opt.LimitBytes),
		holds:       holdSet{lanes: make(map[*lane]struct{})},
		retries:     retryQueue{wake: make(chan struct{}, 1)},
		progress:    newProgress(),
	}
	var err error
	k.client, err = client.New(client.Options{
		Brokers: opt.Brokers, ClientID: opt.ClientID, Security: opt.Security, RequestTimeout: opt.RequestTimeout, Log: opt.Log, Dial: opt.Dial,
		NoFence: opt.NoFence, Timing: &k.timing.Timing, Freezes: k.freezes.noteRunning, OnCluster: k.setCluster,
	})
	if err != nil {
		return nil, err
	}
	k.dedup = newDedupReader(k)

	// Each part refers only to the parts that it uses, and shares the mutex.
	k.quarantine = newQuarantine(&k.buffer, k.topics, newQuarantineWriter(&k.mu, &k.buffer, &k.caller, k.limiter, opt.Acked))
	k.contact = contact{mu: &k.mu, client: k.client, dedup: k.dedup, log: k.log, timing: &k.timing}
	k.readACLs = readACLProbe{mu: &k.mu, client: k.client, log: k.log, topics: k.topics, unreadable: make(map[string]bool)}
	k.registrar = registrar{
		mu: &k.mu, client: k.client, contact: &k.contact, topics: k.topics, progress: &k.progress, readACLs: &k.readACLs,
		onRegistered: k.onRegistered, onRefused: k.onRefused, early: make(chan chan struct{}, 1), turn: make(chan struct{}, 1),
	}
	k.session = session{
		mu: &k.mu, coordinator: coordinator{k.client}, contact: &k.contact, log: k.log, timing: &k.timing,
		freezes: &k.freezes, newBudget: k.dedup.NewBudget, brokers: k.brokers, refresh: k.refresh,
		producers: producers{turn: make(chan struct{}, 1)}, wanted: make(chan struct{}, 1), fencing: make(chan struct{}, 1),
	}
	k.lossHolds = lossHolds{topics: k.topics, holds: &k.holds, limiter: k.limiter, refresh: k.refresh, resume: k.offerAll}
	k.losses = lossDetector{
		mu: &k.mu, client: k.client, reader: k.dedup, limiter: k.limiter, topics: k.topics, progress: &k.progress,
		holds: &k.lossHolds, doubts: make(chan struct{}, 1),
	}
	k.prechecker = prechecker{
		mu: &k.mu, client: k.client, topics: k.topics, progress: &k.progress, losses: &k.losses,
		resume: k.offerAll, work: make(chan struct{}, 1),
	}
	return k, nil
}

// Run implements Sink.
func (k *Kafka) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	k.group, k.readACLs.group = group, group
	stop := context.AfterFunc(ctx, k.close)
	defer stop()
	group.Go(func() error { return k.watchMetadata(ctx) })
	group.Go(func() error { return k.retryLoop(ctx) })
	group.Go(func() error { return k.maintainSession(ctx) })
	group.Go(func() error { return k.registrar.run(ctx, k.askMetadata) })
	group.Go(func() error {
		return k.quarantine.writer.run(ctx, retry.Backoff{Min: k.timing.RetryMin, Max: k.timing.RetryMax})
	})
	group.Go(func() error { return k.watchRights(ctx) })
	group.Go(func() error { return k.losses.run(ctx, k.timing.ends) })
	group.Go(func() error { return attemptOnSignal(ctx, k.prechecker.work, precheckRetry, k.prechecker.attempt) })
	group.Go(func() error { return attemptOnSignal(ctx, k.readBacks, k.timing.protect.Step/10, k.attemptReadBacks) })
	group.Go(func() error { return k.watchAddresses(ctx) })
	err := group.Wait()
	k.runEnded.Store(true)
	k.client.CloseIdle()
	if err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// close wakes the senders so that they see that it is over.
func (k *Kafka) close() {
	k.mu.Lock()
	k.closed = true
	k.brokers.wakeSenders()
	k.mu.Unlock()
}

// Submit implements Sink.
func (k *Kafka) Submit(ctx context.Context, r *Record) error {
	body := bodySize(r)
	k.mu.Lock()
	k.quarantine.submitted()
	k.replay.onSubmit(r.Tag.Commit)
	if r.Tag.Tx != 0 && !r.content().HasID() {
		k.progress.withoutID = r.Tag.Commit + 1
	}
	for {
		q, l := k.queueFor(r)
		need := q.cost(body)
		// What waits for a place is older, and comes into quarantine first.
		toQuarantine := len(k.quarantine.groups) > 0 && k.quarantine.holds(r) && (l != nil || q.count == 0 && k.topicFollowsEvent(k.topics[r.Topic]))
		var extra int64
		if toQuarantine {
			need = r.Cost()
		} else if l == nil && q.count == 0 && need <= blockSize+blockOverhead {
			extra = topicOverhead
			need += extra
		}
		fits := need == 0 || k.buffer.admits(need)
		if fits && (need <= maxKept || k.quarantine.admitsHuge()) {
			if l != nil && k.isDelivered(r) {
				k.mu.Unlock()
				k.observer.AlreadyThere(1)
				k.opt.Acked([]Ack{{Tx: r.Tag.Tx, N: 1, Topic: r.Topic, AlreadyInKafka: true}})
				return nil
			}
			k.buffer.roomNeeded = 0
			k.buffer.records++
			if toQuarantine {
				k.quarantine.divert(r.clone())
				k.mu.Unlock()
				return nil
			}
			k.enqueue(q, l, r, body)
			if l == nil {
				q.tail.extra += extra
				k.buffer.pool.used += extra
				k.replay.rememberCommit(r)
				if need > maxKept { // if its topic is missing, the next answer sets it aside, and makes room for the next huge one
					k.askMetadata()
				}
			}
			k.mu.Unlock()
			return nil
		}
		if err := k.buffer.awaitRoom(ctx, &k.mu, need); err != nil {
			k.mu.Unlock()
			return err
		}
	}
}

// queueFor finds the queue for a record: its lane's, or its topic's when the
// topic's partitions are not known at the moment. The mutex is held.
func (k *Kafka) queueFor(r *Record) (*queue, *lane) {
	t := k.topics[r.Topic]
	if t == nil {
		t = k.newTopic(r.Topic)
		k.topics[r.Topic] = t
		k.askMetadata()
	}
	if len(t.lanes) == 0 || t.repartitioning {
		return &t.waiting, nil
	}
	l := t.lane(r.Partition, r.Key)
	return &l.queue, l
}

// enqueue copies a record into a queue, as queueFor gives it, and lets the lane send. A record for a partition that
// does not exist is refused at once, so that the later records of its key go behind it (I2). The mutex is held.
func (k *Kafka) enqueue(q *queue, l *lane, r *Record, body int) {
	if q.count == 0 {
		k.buffer.queues++
	}
	q.append(&k.buffer.pool, r, body)
	switch {
	case l == nil:
	case l.noPartition && l.hold == nil:
		k.holdMissingPartition(l)
	default:
		k.offer(l)
	}
}

// Status implements Sink.
func (k *Kafka) Status() Status {
	k.mu.Lock()
	defer k.mu.Unlock()
	s := Status{
		InFlightRecords:    k.buffer.records,
		InFlightBytes:      k.buffer.pool.used,
		InFlightPartitions: k.buffer.queues,
		LimitBytes:         k.opt.LimitBytes,
		LastAck:            k.lastAck,
		LastContact:        k.contact.lastAnswer,
		Beat:               k.beat,
		Records:            k.acked,
		Lost:               len(k.losses.lost) > 0,
		Cluster:            k.cluster,
		Protection:         k.protected(),
		Producer:           Producer{ID: k.session.owned.id, Epoch: k.session.owned.epoch},
		Deleted:            k.losses.deleted,
		Certificate:        k.certificate,
		Missing:            k.losses.missingTopics(),
	}
	if err := k.moved(); err != nil {
		s.Moved = err
	}
	if h := k.contact.hold(); h != nil {
		s.Holds = append(s.Holds, *h)
	}
	for _, b := range k.brokers {
		s.RoundTrip = max(s.RoundTrip, b.delay.roundTrip())
		if time.Now().Before(b.throttled) {
			s.Holds = append(s.Holds, b.quota())
		}
		if now, known := b.clock.now(clockShown); known {
			if ahead := time.Since(now); s.ClockAhead == nil || ahead.Abs() > s.ClockAhead.Abs() {
				s.ClockAhead = &ahead
			}
		}
	}
	if k.holds.topics > 0 {
		for _, t := range k.topics {
			if t.hold != nil && t.waits() {
				s.Holds = append(s.Holds, *t.hold)
			}
		}
	}
	if k.quarantine.writer.hold != nil {
		s.Holds = append(s.Holds, *k.quarantine.writer.hold)
	}
	for l := range k.holds.lanes {
		h := *l.hold
		if k.contact.outage != nil && h.Class == Passing {
			h.Err = k.contact.outage.Err // its own is older, and may say that the cluster answers
		}
		s.Holds = append(s.Holds, h)
	}
	for i := range s.Holds {
		h := &s.Holds[i]
		h.InQuarantine = h.Reason == RecordsLost || h.Class == Permanent && h.Topic != "" && k.quarantine.heldTopic(h.Topic)
	}
	s.HoldCount = len(s.Holds)
	recent := time.Second + 2*s.RoundTrip
	s.BufferLimited = s.HoldCount == 0 && time.Since(k.buffer.filledAt) < recent && time.Since(k.lastAck) < recent
	if s.HoldCount == 0 && k.buffer.records > 0 && time.Since(k.lastAck) > time.Second {
		s.Unsent = k.whyNotSent()
	}
	sort.Slice(s.Holds, func(i, j int) bool {
		a, b := &s.Holds[i], &s.Holds[j]
		if a.InQuarantine != b.InQuarantine {
			return b.InQuarantine
		}
		return cmp.Or(
			cmp.Compare(b.Class, a.Class),
			a.Since.Compare(b.Since),
			cmp.Compare(a.Topic, b.Topic),
			cmp.Compare(a.Partition, b.Partition),
		) < 0
	})
	s.Holds = someOfEach(s.Holds)
	return s
}

// youngBroker is how many attempts a coordinator gets to load before it is worth
// a word.
const youngBroker = 12
