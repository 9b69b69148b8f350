package outboxkafka

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/outbox"
)

// Options of Run and New. Brokers, Group, Topics and Handler are needed; the rest is
// optional.
type Options struct {
	Brokers []string
	// Group is the consumer group, and the name by which the database knows what it has
	// applied.
	Group  string
	Topics []string
	// Handler applies an event in a transaction of db.
	Handler outbox.Handler

	// Consumer says how events are known again and what is done about gaps, and takes
	// metrics. Its Name is Group if empty. CrashGuard is on, unless SharedName is.
	Consumer outbox.ConsumerOptions

	// Dialer carries TLS, SASL, the client id and how to dial, for all
	// connections; nil is plain TCP. Its Resolver is not used.
	Dialer *kafka.Dialer
	// Start is where a partition is read from for which the group has no offset:
	// kafka.FirstOffset (the default) or kafka.LastOffset, which passes over the records
	// from before the group: a partition that was added later is read from its first one.
	Start int64
	// Batch is how many events are applied in one transaction; 1. More is faster,
	// and when one of them fails the others' handlers run again.
	Batch int
	// MaxBytes bounds what was fetched and is not processed yet, over all
	// partitions; 64 MiB.
	MaxBytes int64
	// CommitEvery is how long an offset may wait for its commit; 1 s. It is also
	// about what comes again after a crash.
	CommitEvery time.Duration
	// Drain is how long the event under way may take when a partition is taken away
	// or the runner stops; 5 s. Then the context of its handler ends, and its
	// transaction is rolled back. A handler that does not heed that loses its connection 5 s later, and
	// after 5 s more the runner does not wait for it. Drain has to be shorter than both timeouts below.
	Drain time.Duration
	// SessionTimeout is after how long without a heartbeat a member counts as gone,
	// RebalanceTimeout how long the group waits for one to join again; 30 s.
	SessionTimeout, RebalanceTimeout time.Duration
	// WatchEvery is how often to look for new partitions; 30 s.
	WatchEvery time.Duration
	// Balancers in order of preference; range, then round robin. Members of a group
	// need one in common.
	Balancers []kafka.GroupBalancer

	// AnyID accepts event ids that are not UUIDs: see outbox.ParseOptions.
	AnyID bool

	// NotAnEvent is asked about a record that outbox.Parse refuses; nil lets the
	// record be skipped. Without it, and as long as it gives an error, the
	// partition stands still: nothing is skipped unless the application says so.
	NotAnEvent func(ctx context.Context, record kafka.Message, why error) error

	// Log receives what an operator wants to know; nil is slog.Default.
	Log *slog.Logger
}

const (
	defaultMaxBytes = 64 << 20
	maxFetch        = 1 << 20 // a larger fetch is not cheaper
	minFetch        = 1 << 10
)

func (o *Options) check() error {
	wrong := func(text, hint string) error {
		return withWay(&outbox.Error{Text: fmt.Sprintf("runner of group %q: %s", o.Group, text), HintText: hint})
	}
	switch {
	case len(o.Brokers) == 0 || slices.Contains(o.Brokers, ""):
		return wrong("the broker list is empty or has an empty entry", "specify at least one broker as host:port")
	case o.Group == "":
		return wrong("the group has no name", "set Group, for example to the service's name")
	case len(o.Topics) == 0 || slices.Contains(o.Topics, ""):
		return wrong("the topic list is empty or has an empty entry", "specify at least one topic, such as outbox.event.order")
	case o.Handler == nil:
		return wrong("the handler is nil", "pass the function that applies an event")
	case o.Start != 0 && o.Start != kafka.FirstOffset && o.Start != kafka.LastOffset:
		return wrong(fmt.Sprintf("invalid start offset %d", o.Start), "use kafka.FirstOffset or kafka.LastOffset")
	case o.Batch < 0 || o.MaxBytes < 0 || o.CommitEvery < 0 || o.Drain < 0 || o.SessionTimeout < 0 || o.RebalanceTimeout < 0 || o.WatchEvery < 0:
		return wrong("a numeric option is negative", "leave it 0 for the default")
	}
	o.Topics = slices.Compact(slices.Sorted(slices.Values(o.Topics)))
	o.Start = or(o.Start, kafka.FirstOffset)
	o.Batch = or(o.Batch, 1)
	o.MaxBytes = or(o.MaxBytes, defaultMaxBytes)
	o.CommitEvery = or(o.CommitEvery, time.Second)
	o.Drain = or(o.Drain, 5*time.Second)
	o.SessionTimeout = or(o.SessionTimeout, 30*time.Second)
	o.RebalanceTimeout = or(o.RebalanceTimeout, 30*time.Second)
	o.WatchEvery = or(o.WatchEvery, 30*time.Second)
	if o.Drain >= min(o.SessionTimeout, o.RebalanceTimeout) {
		return wrong(fmt.Sprintf("drain %v is not shorter than the session timeout %v and the rebalance timeout %v", o.Drain, o.SessionTimeout, o.RebalanceTimeout),
			"reduce Drain, otherwise the group reassigns the partitions before draining finishes")
	}
	if o.Dialer == nil {
		o.Dialer = &kafka.Dialer{Timeout: 10 * time.Second, DualStack: true}
	}
	if o.Log == nil {
		o.Log = slog.Default()
	}
	o.Consumer.Name = or(o.Consumer.Name, o.Group)
	o.Consumer.CrashGuard = !o.Consumer.SharedName // groups would take each other's starts for their own
	if o.Consumer.Log == nil {
		o.Consumer.Log = o.Log
	}
	return nil
}

func or[T comparable](v, otherwise T) T {
	if v == *new(T) {
		return otherwise
	}
	return v
}

// fetchBytes is what one lane of so many asks for at once: two fetches of each
// are held at a time.
func (o *Options) fetchBytes(lanes int) int64 {
	return min(max(o.MaxBytes/int64(2*max(lanes, 1)), minFetch), maxFetch)
}
