package relay

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/ctxlock"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/audit"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

const (
	// checkpointInterval is how often the checkpoint is written while events flow.
	checkpointInterval = time.Second
	// checkpointBytes is how far the mark may move without an event before it is written all the same.
	// The checkpoint's own WAL must not make the next checkpoint necessary.
	checkpointBytes = 1 << 20
	// reserve is the default of Source.Reserve.
	reserve = 2 * checkpointBytes
	// waitingInterval is how often it is written while Kafka takes no events, to record how old they are.
	waitingInterval = time.Minute
	// checkpointTimeout bounds a call of the store.
	checkpointTimeout = continuity.StoreTimeout
	// checkpointPatience is how long delivery waits for a checkpoint that cannot be written.
	checkpointPatience = 30 * time.Second
	// regainInterval is how often the relay checks whether a disabled checkpoint is usable again.
	regainInterval = 5 * time.Second
)

// Values of checkpointer.confirmLimit that are no positions.
const (
	noLimit     = 0
	confirmNone = 1 // below every position
)

// checkpointer reads and writes the checkpoint, and knows what the stored one says. Whether it may write
// is the current term's claim. If the checkpoint cannot be used, delivery goes on without it (I10).
type checkpointer struct {
	*env
	sink        sink.Sink
	kafka       Kafka // nil: the sink only prints
	monitor     Monitor
	status      *status
	backlog     *backlog
	confirmer   *confirmer
	publication *publication
	tables      *outboxes
	gaps        *continuity.Book
	recent      *recent
	topicIDs    *audit.TopicIDs

	saved         atomic.Uint64                    // the position that this process wrote last
	confirmLimit  atomic.Uint64                    // no position beyond it may be confirmed; or noLimit, or confirmNone
	lastClaim     atomic.Pointer[continuity.Claim] // nil: this process has made none
	historyHidden atomic.Bool                      // earlier relays left a checkpoint that this role may not read

	// startedSince is slot.Found.Started of the last session that had a slot.
	startedSince atomic.Pointer[func(time.Time) (bool, error)]

	unrecordedFrom atomic.Uint64 // see continuity.Prior.UnrecordedFrom
	noting         atomic.Bool   // a loss is on its way from the sink to the gap book
	hasPublished   bool          // a relay has published from this slot; the supervisor's

	mu            sync.Mutex
	topics        map[string]bool // written by this process, or found in a checkpoint
	off           string          // why no checkpoint is written; empty: it is
	offHint       *problem.Remedy
	askedAt       time.Time // when regain last checked
	failingSince  time.Time // since when writes fail; zero: they do not
	withoutReason string    // why delivery goes on without waiting for the checkpoint; empty: it waits

	writeLock        ctxlock.Mutex // held while a checkpoint is written; guards the rest, and term.claim
	advanced         advanced
	cluster          string                 // the id of the Kafka cluster
	producers        []checkpoint.Producer  // that may have written after the offsets
	foreign          []checkpoint.Partition // the stored checkpoint has them, and need not
	otherHistory     bool                   // the stored checkpoint is of another history, and is replaced
	otherServer      bool                   // its position is void too, and not only its offsets
	otherTimeline    bool                   // the server is on another timeline than the checkpoint says
	oneMoreSave      bool                   // write again when the mark has moved, to cover the last events
	ending           bool                   // the last checkpoint is being written, or is written
	idleReserve      pglogrepl.LSN          // the stored Ahead if it allows for segment switches, or zero
	savedAt          time.Time
	savedTables      []string
	savedPublication string
}

// claim is a term's right to write the checkpoint.
type claim struct {
	held bool
	// later claims the checkpoint for a term that had to start without; else nil.
	later func(context.Context) error
	// unsaved are offsets that the stored checkpoint lacks.
	unsaved map[checkpoint.Partition]int64
	// inFlight is the checkpoint's InFlightBytes.
	inFlight int64
}

// turn is the checkpointer's chore.
func (c *checkpointer) turn(ctx context.Context) {
	err := c.claimLater(ctx)
	if err == nil {
		err = c.regain(ctx)
	}
	if err == nil {
		err = c.save(ctx)
	}
	if err != nil && ctx.Err() == nil && !c.goOnWithout(err) {
		c.log.Warn("cannot write the checkpoint", zap.Error(err))
	}
}

// load reads the checkpoint before a session. Without one, or without its tables, the relay starts from
// the slot alone.
func (c *checkpointer) load(ctx context.Context) (*checkpoint.Checkpoint, error) {
	call, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	stored, err := c.opt.Store.Load(call)
	if connectionBroke(err) { // it may be that of the server before a restart
		stored, err = c.opt.Store.Load(call)
	}
	c.hasPublished = c.hasPublished || stored != nil && stored.LSN > 0
	if errors.Is(err, checkpoint.ErrNoStore) {
		return nil, c.beginWithout(call, nil, err)
	}
	// A started term knows enough to go on, unless the server may be another one: only the checkpoint shows a restore.
	if err != nil && c.current().started.Load() && !connectionBroke(err) && !errors.Is(err, pg.ErrStandby) {
		if ctx.Err() == nil && !pg.IsNoPrimary(err) { // the supervisor reports an outage
			c.log.Warn("cannot read the checkpoint", zap.Error(err))
		}
		return nil, nil
	}
	return stored, err
}

// connectionBroke reports whether the server went down or was unreachable, rather than slow or refusing.
func connectionBroke(err error) bool {
	return pg.IsShutdown(err) || pg.IsUnreachable(err) && !errors.Is(err, context.DeadlineExceeded)
}

// unchanged reads the checkpoint again before a gap is noted for a slot that is too far ahead of it.
// Another instance may have gone on, and stopped, between the two reads.
func (c *checkpointer) unchanged(ctx context.Context, left *checkpoint.Checkpoint, gap *checkpoint.Gap) error {
	if gap == nil || gap.Reason != checkpoint.SlotMoved && gap.Reason != checkpoint.SlotMissing || left == nil {
		return nil
	}
	call, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	now, err := c.opt.Store.Load(call)
	if err != nil {
		return err
	}
	same := now != nil && now.LSN == left.LSN && now.Owner == left.Owner && now.SavedAt.Equal(left.SavedAt) &&
		(now.Ahead == nil) == (left.Ahead == nil) && (now.Ahead == nil || *now.Ahead == *left.Ahead)
	if !same {
		return errCheckpointMoved
	}
	return nil
}

// beginWithout disables the checkpoint. It refuses if events may wait in a quarantine that this role may
// not read, because later events would pass them. read is what could be read of the checkpoint, or nil.
func (c *checkpointer) beginWithout(ctx context.Context, read *checkpoint.Checkpoint, why error) error {
	if !c.current().started.Load() {
		hidden, err := c.opt.Store.Hidden(ctx)
		if err != nil {
			return err
		}
		if hidden.Quarantine && c.opt.Quarantine.Store != nil {
			return hiddenError(why)
		}
		c.historyHidden.Store(hidden.History && read == nil && pg.SQLState(why) == pgerrcode.InsufficientPrivilege)
	}
	c.disable(why)
	return nil
}

// hiddenError says that events may be in a quarantine that the relay cannot read.
func hiddenError(cause error) error {
	return fmt.Errorf("cannot read the quarantine, which may contain events: %w", cause)
}

// unread returns the error of a relay that cannot see whether there is a gap, or nil (I9).
func (c *checkpointer) unread() error {
	if !c.historyHidden.Load() {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return &pg.Error{Text: pg.HistoryDeniedText, Fix: c.offHint}
}

func (c *checkpointer) disable(err error) {
	c.mu.Lock()
	first := c.off == ""
	c.off, c.offHint = err.Error(), problem.RemedyOf(err)
	c.mu.Unlock()
	if first {
		c.log.Warn("running without a checkpoint: a crash duplicates in-flight events, a recreated or advanced slot goes undetected, and gaps are forgotten on restart", zap.Error(err),
			zap.Stringer("hint", health.RemedyOf(err)))
	}
}

func (c *checkpointer) disabled() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.off != ""
}

// whyOff says why no checkpoint is written, and what to do. It is nil if one is written.
func (c *checkpointer) whyOff() *problem.Remedy {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.off == "" && c.withoutReason != "" {
		return problem.Do("%s; %s", c.withoutReason, notWritten)
	}
	return problem.Plain(c.off).Append(c.offHint)
}

// errRegained ends a term that started without the checkpoint. The next one starts with it.
var errRegained = errors.New("the checkpoint can be used again")

// regain checks whether a disabled checkpoint is usable again, as after a grant.
func (c *checkpointer) regain(ctx context.Context) error {
	now, t := c.now(), c.current()
	c.mu.Lock()
	due := c.off != "" && now.Sub(c.askedAt) >= regainInterval
	if due {
		c.askedAt = now
	}
	c.mu.Unlock()
	if !due || c.kafka == nil || t.starting() || !c.confirmer.onProvenStream() {
		return nil
	}
	err := continuity.CallStore(ctx, c.opt.Store.Usable)
	switch {
	case err == nil && t.withoutCheckpoint.Load():
		c.restartSession(errRegained)
	case err == nil: // the term's claim still holds
		if err = c.gaps.Reload(ctx); err == nil {
			err = c.writeProgress(ctx, t)
		}
	}
	if errors.Is(err, checkpoint.ErrNoStore) {
		c.disable(err) // the reason may have changed
		return nil
	}
	return err
}

var errNotOurs = errors.New("checkpoint: not yet claimed by this relay")

// goOnWithout is called when the checkpoint cannot be written. It reports whether delivery goes on all
// the same. The next write includes what could not be written.
func (c *checkpointer) goOnWithout(err error) bool {
	if _, takenOver := errors.AsType[*TakenOverError](err); takenOver || errors.Is(err, context.Canceled) {
		return false
	}
	now := c.now()
	c.mu.Lock()
	if c.failingSince.IsZero() {
		c.failingSince = now
	}
	over := now.Sub(c.failingSince) >= checkpointPatience
	first := over && c.withoutReason == ""
	if over && !errors.Is(err, errNotOurs) { // errNotOurs has a reason that is known already
		c.withoutReason = err.Error()
	}
	c.mu.Unlock()
	if first {
		c.log.Warn("continuing without the checkpoint: a crash may duplicate in-flight events, and PostgreSQL retains WAL until the checkpoint is written",
			zap.Error(err), zap.String("hint", notWritten))
	}
	return over
}

// notWritten is the hint for a checkpoint that cannot be written.
const notWritten = "check what blocks writes to walpost.checkpoint and walpost.checkpoint_offset, such as a lock or a full disk"

// noteWritten is called when the checkpoint was written.
func (c *checkpointer) noteWritten() {
	c.mu.Lock()
	before := c.withoutReason + c.off
	c.failingSince, c.withoutReason, c.off, c.offHint = time.Time{}, "", "", nil
	c.mu.Unlock()
	if before != "" {
		c.log.Info("checkpoint writes resumed")
	}
}

// claimLater claims the checkpoint for a term that started without.
func (c *checkpointer) claimLater(ctx context.Context) error {
	if err := c.writeLock.LockContext(ctx); err != nil {
		return err
	}
	defer c.writeLock.Unlock()
	claim := &c.current().claim
	if claim.later == nil || !c.confirmer.onProvenStream() { // without the slot, it may be another relay's
		return nil
	}
	if err := claim.later(ctx); err != nil {
		return err
	}
	claim.later, claim.held = nil, true
	return nil
}

func (c *checkpointer) noteTopic(topic string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.topics == nil {
		c.topics = make(map[string]bool)
	}
	c.topics[topic] = true
}

// timelineChanged holds back confirmations until the checkpoint has the new timeline.
func (c *checkpointer) timelineChanged() {
	c.confirmLimit.Store(confirmNone)
	c.writeLock.Lock()
	defer c.writeLock.Unlock()
	c.otherTimeline = true
}

// limit is the newest position that may be confirmed. It is not far beyond the checkpoint: otherwise the
// next relay could not tell a confirmed position from that of a recreated slot.
func (c *checkpointer) limit() pglogrepl.LSN {
	const unlimited = ^pglogrepl.LSN(0)
	switch at := c.confirmLimit.Load(); {
	case c.disabled():
		return unlimited
	case c.gaps.Unwritten():
		return confirmNone // a gap is made durable before the slot passes it
	case at != noLimit:
		return pglogrepl.LSN(at)
	}
	return unlimited
}

// durable is where the next relay would begin, at least.
func (c *checkpointer) durable() pglogrepl.LSN {
	if c.disabled() {
		return c.current().confirmable()
	}
	return pglogrepl.LSN(c.saved.Load())
}
