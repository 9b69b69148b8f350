package outbox

import (
	"cmp"
	"database/sql"
	"fmt"
	"log/slog"
	"strings"
	"time"
)

// DedupPolicy selects how a repeated event is recognized. A consumer cannot switch from ByVersion to ByID or
// IgnoreVersions: it has stored no ids, so it would apply every repeated event again.
type DedupPolicy int

// The policies.
const (
	ByBoth    DedupPolicy = iota // the id, and the version if there is one
	ByVersion                    // the version, which needs no row for each event; the id if there is no version
	ByID                         // the id; versions are ignored
)

// VersionPolicy selects what happens to an event whose version is not the next.
type VersionPolicy int

// The policies.
const (
	ParkGaps       VersionPolicy = iota // park it until the earlier versions are applied
	DeferGaps                           // retry it for GapWait, then park it
	RejectGaps                          // return ErrGap, which blocks the partition until an operator acts
	IgnoreVersions                      // apply events in the order of their arrival
)

// FirstPolicy selects the version at which an unknown aggregate may start. The zero value
// means FirstOne, unless versions are ignored. But if the group began a partition above offset 0 (Bookmark.Late),
// an event that would wait for version 1 returns ErrGap, and so blocks until you choose a policy.
type FirstPolicy int

// The policies.
const (
	// FirstOne requires version 1, so that a late or lost first event is a version gap, and a reused id is noticed.
	FirstOne FirstPolicy = iota + 1
	// FirstAny accepts any version. It is for a group that will not read each aggregate's first event, because that has expired,
	// predates the outbox, or was handled by another client. A lower version that arrives later, as after partitions were added,
	// is Stale. If a repeated command creates a new aggregate whose first event reuses an id from DeriveID, that event is a Duplicate.
	FirstAny
)

// ConsumerOptions configure a Consumer. Only Name is required.
type ConsumerOptions struct {
	// Name is usually that of the consumer group. It is part of every key, so consumers can share a database.
	Name string
	// Handlers decide which events are applied, and which are ignored. Pass their method Handle, or a wrapper of it,
	// as the handler of Process and Retry. They need version 16 of the tables. By default the handler gets every event.
	Handlers AnyHandlers
	// Schema contains the consumer's tables. By default the search path decides.
	Schema       string
	Dedup        DedupPolicy
	Versions     VersionPolicy
	FirstVersion FirstPolicy
	// GapWait is how long DeferGaps waits. The default is 30 s.
	GapWait time.Duration
	// SharedName lets several consumer groups use the name, as while a group is renamed. An event
	// then has one effect for all of them together, and no Bookmark is stored.
	SharedName bool
	// BackoffMin and BackoffMax bound the waits between attempts, which double and have full jitter.
	// The defaults are 100 ms and 10 s.
	BackoffMin, BackoffMax time.Duration
	// Floor is the age above which an event without a version is parked as TooOld, so that an event that Sweep
	// has forgotten is not applied twice. 0 is no limit. An event with a version is TooOld only if
	// Sweep may have deleted its aggregate's position.
	Floor time.Duration
	// CrashGuard finds and parks an event that keeps crashing the process. After a crash, the suspected
	// events run one at a time.
	CrashGuard bool
	// Observe is called once for each finished message and for each error that Process returns,
	// on the goroutine that processed it.
	Observe func(Result)
	// Log receives parked, stale and slow events. The default is slog.Default.
	Log *slog.Logger

	// HandlerTimeout is the deadline of the handler's context. An attempt that exceeds it fails like any other.
	// A handler that ignores its context loses its transaction 5 s later, but blocks its caller until it returns.
	// If pgx's driver for database/sql is wrapped, as for tracing, a running statement finishes first. 0 is no limit.
	HandlerTimeout time.Duration
	// SQLIsolation is the isolation level for NewSQLConsumer. With pgx, use BeginWith.
	SQLIsolation sql.IsolationLevel

	// Concurrent is for a Kafka loop that processes several aggregates of one partition at once. Process then
	// returns an error instead of waiting for an event's next attempt. CrashGuard then needs version 10 of the tables,
	// and guards a partition from OpenPartition to ClosePartition. Package outboxkafka sets it for Workers.
	Concurrent bool
	// Progress lets the Kafka loop supply the result of Consumer.Progress. Package outboxkafka sets it.
	Progress func() Progress
}

func (o *ConsumerOptions) invalid(text, hint string) error {
	return &Error{Text: fmt.Sprintf("consumer %q: %s", o.Name, text), HintText: hint}
}

func (o *ConsumerOptions) validate() error {
	if why := unfit(o.Name, maxName); why != "" || strings.TrimSpace(o.Name) == "" {
		return o.invalid("invalid name: "+orEmpty(why), "use the consumer group's name, at most 255 bytes")
	}
	switch {
	case o.Dedup < ByBoth || o.Dedup > ByID,
		o.Versions < ParkGaps || o.Versions > IgnoreVersions,
		o.FirstVersion < 0 || o.FirstVersion > FirstAny:
		return o.invalid("unknown policy value", "use the constants of this package")
	case o.Dedup == ByVersion && o.Versions == IgnoreVersions:
		return o.invalid("cannot deduplicate by version while ignoring versions", "use ByID or ByBoth with IgnoreVersions")
	case min(o.GapWait, o.BackoffMin, o.BackoffMax, o.Floor, o.HandlerTimeout) < 0:
		return o.invalid("a numeric option is negative", "leave it 0 for the default")
	}
	return nil
}

func (o *ConsumerOptions) setDefaults() {
	if o.Dedup == ByID {
		o.Versions = IgnoreVersions
	}
	if o.Versions == IgnoreVersions {
		o.FirstVersion = cmp.Or(o.FirstVersion, FirstAny) // FirstOne would store a position for each aggregate
	}
	o.FirstVersion = cmp.Or(o.FirstVersion, FirstOne)
	o.GapWait = cmp.Or(o.GapWait, 30*time.Second)
	o.BackoffMin = cmp.Or(o.BackoffMin, 100*time.Millisecond)
	o.BackoffMax = max(o.BackoffMin, cmp.Or(o.BackoffMax, 10*time.Second))
	o.Log = cmp.Or(o.Log, slog.Default())
	if o.Observe == nil {
		o.Observe = func(Result) {}
	}
}
