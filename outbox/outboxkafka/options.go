package outboxkafka

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/outbox"
)

// Options configure a Runner. Brokers, Group, Topics and a handler are required.
type Options struct {
	// Brokers are host:port addresses. List several, since one of them must be reachable to find the group's coordinator.
	Brokers []string
	// Group is the consumer group, and by default the consumer's name in the database.
	Group  string
	Topics []string
	// Handlers apply the events by type: see outbox.On.
	Handlers outbox.AnyHandlers
	// Handler applies every event in a pgx transaction. Beside Handlers, it must be a wrapper of their method Handle,
	// as for tracing. RunSQL and NewSQL take it as an argument instead.
	Handler outbox.Handler

	// Consumer has the policies for duplicates, version gaps and time-outs. The runner
	// sets CrashGuard (on unless SharedName is set), Concurrent, Handlers and Progress.
	Consumer outbox.ConsumerOptions

	// Dialer has the TLS, SASL and client id of all connections. The default is plain TCP. Its Resolver is not used.
	// To log in with a token, see OAuthBearer.
	Dialer *kafka.Dialer
	// Start is where a partition is read from if the group has no offset and the database no bookmark: kafka.FirstOffset (the default),
	// or kafka.LastOffset, which skips the records that are older than the group, and needs a choice of Consumer.FirstVersion.
	Start int64
	// Batch is how many events are applied in one transaction. The default is 1. More is faster,
	// but when one of them fails, the others' handlers run again.
	Batch int
	// Workers is how many handlers run at once, over all partitions. The records of one key keep their order, and a slow or
	// failing event blocks only its key until MaxBytes is full. The default, 0, processes each partition in order, with
	// one handler for each. In both cases, one further handler retries parked events.
	// The pool needs Workers + 2 connections. Workers cannot be combined with Batch.
	Workers int
	// MaxBytes bounds the fetched, unfinished records of all partitions, by their decompressed size. The default is 64 MiB.
	// Kafka returns only whole record batches, so each partition can exceed its share by one batch.
	MaxBytes int64
	// CommitEvery is the interval between offset commits. The default is 1 s. Unchanged offsets are committed every 5 s at most.
	CommitEvery time.Duration
	// Drain is how long running handlers may continue at a rebalance or shutdown. The default is 5 s. Then
	// their context ends and their transactions are rolled back. A handler that ignores its context loses its transaction
	// within 5 s, and is abandoned after 10 s. Drain must be shorter than both timeouts below.
	Drain time.Duration
	// SessionTimeout is how long the group waits for a member's heartbeat, and RebalanceTimeout
	// how long it waits for a member to rejoin. Both default to 30 s.
	SessionTimeout, RebalanceTimeout time.Duration
	// WatchEvery is the interval between checks for new topics and partitions. The default is 30 s.
	WatchEvery time.Duration
	// Balancers are in order of preference. The default is range, then round robin. A group's members need one in common.
	Balancers []kafka.GroupBalancer

	// Sweep makes the runner delete old rows with outbox.Consumer.Sweep, 5 s after its start and then
	// at the interval SweepEvery, by default 6 h. The zero policy deletes nothing.
	Sweep      outbox.SweepPolicy
	SweepEvery time.Duration

	// AnyID accepts event ids that are not UUIDs: see outbox.ParseOptions.
	AnyID bool

	// NotAnEvent is called for a record that outbox.Parse refuses, and returns nil to skip it. While it returns
	// an error, the record blocks its partition, or with Workers its key. Without it, every such record
	// blocks, except that a tombstone (a key, a null value and no id) is skipped.
	NotAnEvent func(ctx context.Context, record kafka.Message, why error) error

	// Log defaults to slog.Default.
	Log *slog.Logger
}

const (
	defaultMaxBytes = 64 << 20
	maxFetch        = 1 << 20 // a larger fetch is not cheaper
	minFetch        = 1 << 10
	maxWorkers      = 10_000
)

func (o *Options) invalid(text, hint string) error {
	return &outbox.Error{Text: fmt.Sprintf("runner of group %q: %s", o.Group, text), HintText: hint}
}

func (o *Options) setDefaults() {
	o.Topics = slices.Compact(slices.Sorted(slices.Values(o.Topics)))
	o.Start = cmp.Or(o.Start, kafka.FirstOffset)
	o.Batch = cmp.Or(o.Batch, 1)
	o.MaxBytes = cmp.Or(o.MaxBytes, defaultMaxBytes)
	o.CommitEvery = cmp.Or(o.CommitEvery, time.Second)
	o.Drain = cmp.Or(o.Drain, 5*time.Second)
	o.SessionTimeout = cmp.Or(o.SessionTimeout, 30*time.Second)
	o.RebalanceTimeout = cmp.Or(o.RebalanceTimeout, 30*time.Second)
	o.WatchEvery = cmp.Or(o.WatchEvery, 30*time.Second)
	o.SweepEvery = cmp.Or(o.SweepEvery, 6*time.Hour)
	if len(o.Balancers) == 0 {
		o.Balancers = []kafka.GroupBalancer{kafka.RangeGroupBalancer{}, kafka.RoundRobinGroupBalancer{}}
	}
	o.Dialer = cmp.Or(o.Dialer, &kafka.Dialer{Timeout: 10 * time.Second, DualStack: true})
	o.Log = cmp.Or(o.Log, slog.Default())
	o.Consumer.Name = cmp.Or(o.Consumer.Name, o.Group)
	if o.Handlers != nil {
		o.Consumer.Handlers = o.Handlers
	}
	o.Consumer.Log = cmp.Or(o.Consumer.Log, o.Log)
	o.Consumer.CrashGuard = !o.Consumer.SharedName // the groups would overwrite each other's records
	o.Consumer.Concurrent = o.Workers > 0
}

// validate checks options whose defaults are set.
func (o *Options) validate(hasHandler bool) error {
	switch {
	case len(o.Brokers) == 0 || slices.Contains(o.Brokers, ""):
		return o.invalid("the broker list is empty or has an empty entry", "specify at least one broker as host:port")
	case o.Group == "":
		return o.invalid("the group has no name", "set Group, for example to the service's name")
	case len(o.Topics) == 0 || slices.Contains(o.Topics, ""):
		return o.invalid("the topic list is empty or has an empty entry", "specify at least one topic, such as outbox.event.order")
	case !hasHandler && o.Consumer.Handlers == nil:
		return o.invalid("the handler is nil", "set Handlers, or pass the function that applies an event")
	case o.Start != kafka.FirstOffset && o.Start != kafka.LastOffset:
		return o.invalid(fmt.Sprintf("invalid start offset %d", o.Start), "use kafka.FirstOffset or kafka.LastOffset")
	case o.Start == kafka.LastOffset && o.Consumer.FirstVersion == 0 && o.checksVersions():
		return o.invalid("kafka.LastOffset skips the first versions of existing aggregates, so Consumer.FirstVersion must be set",
			"use outbox.FirstAny to begin each aggregate at the first version that arrives, or outbox.FirstOne to park its events until version 1 arrives")
	case o.Batch < 0 || o.Workers < 0 || o.MaxBytes < 0,
		min(o.CommitEvery, o.Drain, o.SessionTimeout, o.RebalanceTimeout, o.WatchEvery, o.SweepEvery) < 0:
		return o.invalid("a numeric option is negative", "leave it 0 for the default")
	case o.Workers > maxWorkers:
		return o.invalid(fmt.Sprintf("%d workers exceed the limit of %d", o.Workers, maxWorkers), "each worker needs a database connection")
	case o.Workers > 0 && o.Batch > 1:
		return o.invalid("Workers cannot be combined with Batch", "use Workers for handlers that wait, and Batch for quick ones")
	case o.Drain >= min(o.SessionTimeout, o.RebalanceTimeout):
		return o.invalid(
			fmt.Sprintf("drain %v is not shorter than the session timeout %v and the rebalance timeout %v", o.Drain, o.SessionTimeout, o.RebalanceTimeout),
			"reduce Drain, otherwise the group reassigns the partitions before draining finishes")
	}
	return o.Sweep.Check(o.Consumer)
}

// checksVersions reports whether the consumer applies an aggregate's events in the order of their versions.
func (o *Options) checksVersions() bool {
	return o.Consumer.Dedup != outbox.ByID && o.Consumer.Versions != outbox.IgnoreVersions
}

// coordinatorTimeout bounds a request that the group's coordinator can answer at once.
func (o *Options) coordinatorTimeout() time.Duration { return min(5*time.Second, o.SessionTimeout/2) }

// fetchBytes returns the size of a fetch. Each partition holds two fetches at a time. With
// workers they are smaller, which leaves most of MaxBytes to the queues of blocked keys.
func (o *Options) fetchBytes(partitions int) int64 {
	shares := 2
	if o.Workers > 0 {
		shares = 16
	}
	return min(max(o.MaxBytes/int64(shares*max(partitions, 1)), minFetch), maxFetch)
}
