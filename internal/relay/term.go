package relay

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/audit"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/internal/relay/quarantine"
)

// term is one claim of the checkpoint, one fence and one deduplication scan. It owns the positions, the
// pump and its view of the quarantine, and outlives a reconnect. It is never reset: when what it knows
// stops being valid, the supervisor ends it and hands its outcome to a new one.
type term struct {
	*parts
	inherited outcome
	kind      termKind // set before the term starts
	// resumed is the progress that this term's initial snapshot continues, or nil. It is set with kind.
	resumed *stored.SnapshotProgress

	tracker    *checkpoint.Tracker
	pump       *pump
	quarantine *quarantine.Keeper
	claim      *progress.Claim
	compare    audit.Comparison

	attachedAt atomic.Pointer[time.Time] // of its newest stream; nil: it has had none
	overlap    atomic.Pointer[overlap]   // see holdOverlap; may be nil

	followsSnapshot atomic.Bool // its stream's scan uses a snapshot's progress, which is still stored
	// replayEnd is where the WAL ended at the start. Events below it may be in Kafka already.
	replayEnd     atomic.Uint64
	replayed      atomic.Bool   // the stream has passed replayEnd
	taken         atomic.Uint64 // the stream has brought everything below
	releasesEnded atomic.Bool   // see endReleases
	nextTable     atomic.Uint32 // the OID of the published table whose row waits for the check of the gaps, or zero

	// The supervisor uses the rest, and the pump while the supervisor waits for it.
	attempted bool          // start was called
	yielded   bool          // another instance has had the slot
	skipTo    pglogrepl.LSN // where the next session begins, in a gap or at its end; zero: see continuity.Prior.Decide
	gapEnd    pglogrepl.LSN // see continuity.Prior
}

// outcome lists all that a term passes on to the next one.
type outcome struct {
	// suspicion is passed on until a term has started with it.
	suspicion suspicion
	// These are positions in the server's WAL. See the fields of term, and continuity.Prior.
	taken, skipTo, gapEnd, backfilledTo pglogrepl.LSN
	// overlapEnd is the position of the initial snapshot; see overlap.go.
	overlapEnd pglogrepl.LSN
	// resume is set after a backfill that the slot had no part in. The stream then continues at this
	// transaction, not at the slot's older position: a compacted topic may have dropped the events in
	// between, and they would come again after newer ones from the table.
	resume *continuity.Transaction
}

// suspicion is what the relay has seen of a database that went back in time.
type suspicion struct {
	restored  bool // the checkpoint may lack topics and producers that were used since
	slotKnown bool // the slot is the same one nevertheless
	wentBack  bool // the server lacks WAL that this process has read
	// lostQuarantine says that the quarantine lacks entries. quarantinedTo is the commit of the newest
	// event that the last started term put there.
	lostQuarantine bool
	quarantinedTo  pglogrepl.LSN
}

// startOver drops the positions of a history that the server does not have any more.
func (o *outcome) startOver(cause *continuity.StartOverError) {
	o.taken, o.skipTo, o.backfilledTo, o.overlapEnd = 0, 0, 0, 0
	s := &o.suspicion
	s.restored, s.slotKnown = !cause.Moved, cause.SlotKnown
	s.wentBack, s.lostQuarantine = s.wentBack || cause.WentBack, s.lostQuarantine || cause.LostQuarantine
}

func newTerm(p *parts, inherited outcome, replacement map[checkpoint.Partition]int64) *term {
	t := &term{
		parts: p, inherited: inherited, tracker: checkpoint.NewTracker(0),
		skipTo: inherited.skipTo, gapEnd: inherited.gapEnd,
	}
	t.claim = progress.NewClaim(t.tracker, t.confirmable, replacement)
	t.taken.Store(uint64(inherited.taken))
	t.quarantine = newQuarantine(t, t.kafka)
	t.pump = newPump(t)
	if inherited.resume != nil {
		t.pump.proof.newest = *inherited.resume
	}
	return t
}

// outcome ends a term.
func (t *term) outcome() outcome {
	if _, events, _ := t.tracker.Pending(); events > 0 {
		panic(fmt.Sprintf("relay: a term ends with %d events pending", events))
	}
	return outcome{
		suspicion: t.suspicion(), overlapEnd: t.inherited.overlapEnd,
		taken: pglogrepl.LSN(t.taken.Load()), skipTo: t.skipTo, gapEnd: t.gapEnd, backfilledTo: t.inherited.backfilledTo,
	}
}

// suspicion returns what no start has accounted for yet.
func (t *term) suspicion() suspicion {
	if t.claim.Started() {
		return suspicion{quarantinedTo: t.quarantine.KeptUpTo()}
	}
	return t.inherited.suspicion
}

// ended reports whether the supervisor has begun another term.
func (t *term) ended() bool { return t.current() != t }

// starting reports whether the term has yet to find out what Kafka has.
func (t *term) starting() bool { return t.kafka != nil && !t.claim.Started() }

// hasJustBegun reports whether the term is starting on a stream that is younger than limit.
func (t *term) hasJustBegun(limit time.Duration) bool {
	at := t.attachedAt.Load()
	return at != nil && t.starting() && t.now().Sub(*at) < limit
}

// spent reports whether the term cannot have another session: its start failed, or another instance has
// had the slot. With events in flight it is too late for a new term; they are settled, or the instance ends.
func (t *term) spent() bool {
	// The sink counts heartbeats too, which the tracker does not know.
	return t.attempted && !t.claim.Started() || t.yielded && !t.pending() && t.sink.Status().InFlightRecords == 0
}

func (t *term) pending() bool {
	_, events, _ := t.tracker.Pending()
	return events > 0
}

// undelivered is ErrDrainIncomplete if anything is in flight or was delivered in part. The pump must have ended.
func (t *term) undelivered() error {
	if _, events, _ := t.tracker.Pending(); events > 0 || t.pump.last.isOpen() {
		return fmt.Errorf("%w: %s pending, to be published at the next start", ErrDrainIncomplete, words.Plural(events, "event"))
	}
	return nil
}

// took notes that the stream has brought everything below lsn.
func (t *term) took(lsn pglogrepl.LSN) { t.taken.Store(max(t.taken.Load(), uint64(lsn))) }

// streamedTo returns the position below which the stream has brought everything. A new term has no mark yet.
func (t *term) streamedTo() pglogrepl.LSN {
	return max(t.tracker.Mark(), pglogrepl.LSN(t.taken.Load()))
}

// reached is called by the pump with the stream's position. It notices the end of the replay.
func (t *term) reached(lsn pglogrepl.LSN) {
	if t.replayed.Load() || t.kafka == nil || !t.claim.Started() || uint64(lsn) < t.replayEnd.Load() {
		return
	}
	t.replayed.Store(true)
	t.quarantine.ReplayOver()
	t.kafka.ReplayOver(t.replayEnd.Load())
	failpoint.Hit("relay.replay-over")
}

// replaying reports whether events committed before the start are still to come, or in flight.
func (t *term) replaying() bool {
	return !t.replayed.Load() || t.pending() && uint64(t.tracker.Mark()) < t.replayEnd.Load()
}

// settleAll is settle before a term ends for good.
func (t *term) settleAll(intake, delivery context.Context) error {
	t.showKafkaWait()
	return t.flush(intake, delivery)
}

// settle waits between sessions until nothing is in flight. After intake has ended, it waits no longer
// than a stop may take.
func (t *term) settle(intake, delivery context.Context) error {
	t.showKafkaWait()
	return t.awaitDelivery(intake, delivery)
}

// showKafkaWait replaces the last session's reason by Kafka's, if events are in flight.
func (t *term) showKafkaWait() {
	if t.pending() {
		t.status.connecting(t.now(), t.status.history())
	}
}

// flush is awaitDelivery for a term that ends. Without a stream nothing leaves the quarantine, so a full one takes what
// is in flight all the same. That is no more than the relay has in memory.
func (t *term) flush(intake, delivery context.Context) error {
	t.quarantine.KeepBeyondLimits(true)
	defer t.quarantine.KeepBeyondLimits(false)
	return t.awaitDelivery(intake, delivery)
}

// awaitDelivery is settle without a change of the status.
func (t *term) awaitDelivery(intake, delivery context.Context) error {
	if t.kafka != nil {
		t.kafka.Settling(true)
		defer t.kafka.Settling(false)
	}
	ctx, cancel := t.withDrainTimeout(intake, delivery)
	defer cancel()
	return t.awaitSettled(ctx)
}

// awaitSettled waits until nothing is in flight. No session may be running.
func (t *term) awaitSettled(ctx context.Context) error {
	tick := time.NewTicker(claimInterval)
	defer tick.Stop()
	for t.pending() {
		select {
		case <-tick.C:
			t.sendIfUnclaimed(ctx)
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-t.settled: // without a session, nothing else receives from it
		}
	}
	return nil
}
