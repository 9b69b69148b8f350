package quarantine

import (
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/sink"
)

// Parts are what a Keeper works with.
type Parts struct {
	Options      *Options
	Term         Term
	Sink         Sink // nil: the sink cannot quarantine
	Census       *Census
	Tracker      *checkpoint.Tracker
	Translator   route.Translator
	Polls        bool          // the source is a polled table
	Messages     bool          // events are logical messages
	Timed        bool          // no record's time is before its commit
	IdleInterval time.Duration // see relay.Source
	Log          *zap.Logger
	Now          func() time.Time
}

// Keeper is one term's view of the quarantine. It stores events that would stall the relay, and publishes
// them when the cause is fixed. Only later events with the same topic and key wait with them.
type Keeper struct {
	*Census
	opt        *Options
	term       Term
	sink       Sink
	tracker    *checkpoint.Tracker
	translator route.Translator
	log        *zap.Logger
	now        func() time.Time

	polls, messages, timed bool
	idleInterval           time.Duration

	on         atomic.Bool
	lacksOlder atomic.Bool   // after a restore; see awaitsOlder
	full       atomic.Bool   // the last Keep found no room
	beyond     atomic.Bool   // see KeepBeyondLimits
	table      atomic.Uint32 // see SetTableTransaction

	// Only the pump's goroutine uses these.
	handled      map[checkpoint.Position][]time.Time // see Handled
	decisions    Decisions
	fromTable    map[[16]byte]bool          // digests of decided events that have no position
	lostReplaces map[string][]sink.Replaced // by event id, until the replay is over; see TakeReplaced
	counted      bool                       // Prepare has read the summary and checked for orphans
	repairedTook time.Duration              // see repairedBudget

	// Guarded by Census.mu.
	leftOut      map[string]checkpoint.Group // blocked groups with dropped messages
	thereAtStart map[[16]byte]int64          // the events in quarantine when the term began
	newestKept   pglogrepl.LSN               // see KeptUpTo
	passed       checkpoint.Position         // events below it may arrive after newer ones of their keys
	exemptEvents int64                       // these do not count against the limits; see ExemptWaiting
	exemptBytes  int64

	// The release in flight, which is one transaction of the tracker.
	releaseTx        atomic.Uint32
	releaseBatch     []checkpoint.Quarantined
	releaseLeft      atomic.Int64
	releaseRefused   atomic.Bool     // an event was refused again, so its group has to wait
	releaseTopicHeld atomic.Bool     // the topic refuses everything, so the group has to wait
	refusedKeys      map[string]bool // keys with a refused event; Keep sets them
	releaseSettled   chan struct{}

	// Only ReleaseDue uses these.
	wentBack bool                   // the database has lost a release, so this term releases nothing more
	turns    uint64                 // the pump's, at the last check
	askedAt  time.Time              // when an empty quarantine was last checked for due events
	topics   map[string]*topicPause // topics in backoff
	page     []string               // see watched
	again    bool                   // see watched
	probed   map[string]time.Time   // when an unavailable partition of a topic was last tried
	flowing  map[string]bool        // see noteFlowing
}

// New returns a Keeper that is off until Begin succeeds.
func New(p Parts) *Keeper {
	return &Keeper{
		Census: p.Census, opt: p.Options, term: p.Term, sink: p.Sink, tracker: p.Tracker, translator: p.Translator, log: p.Log, now: p.Now,
		polls: p.Polls, messages: p.Messages, timed: p.Timed, idleInterval: p.IdleInterval,
		releaseSettled: make(chan struct{}, 1), topics: make(map[string]*topicPause), probed: make(map[string]time.Time), flowing: make(map[string]bool),
	}
}

// On reports whether events can be quarantined.
func (q *Keeper) On() bool { return q.on.Load() }

// Full reports whether an event waits for room.
func (q *Keeper) Full() bool { return q.full.Load() }

// ReplayOver drops what only the replay needs. The pump's goroutine calls it.
func (q *Keeper) ReplayOver() {
	q.lostReplaces, q.fromTable = nil, nil
	q.tableRead.Store(false)
}

// Handled reports whether the event at a position is or was in quarantine. Such an event comes again if the slot
// is older. After a restore another event can have the same position, and its commit time tells it apart.
func (q *Keeper) Handled(t *decoder.Transaction, ordinal uint32) bool {
	if len(q.handled) == 0 {
		return false
	}
	timed := !q.polls && t.XID != 0 // polled rows and messages outside a transaction have the time of their session
	for _, committed := range q.handled[checkpoint.Position{Commit: t.CommitLSN, Ordinal: ordinal}] {
		if !timed || committed.IsZero() || stored.SameCommitTime(committed, t.CommitTime) {
			return true
		}
	}
	return false
}
