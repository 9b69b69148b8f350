package progress

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/ctxlock"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// Store is the part of checkpoint.Store that this package uses.
type Store interface {
	Load(context.Context) (*checkpoint.Checkpoint, error)
	ClaimAfter(ctx context.Context, epoch int64, of checkpoint.Checkpoint, owner string) (*checkpoint.Checkpoint, error)
	Save(ctx context.Context, c checkpoint.Checkpoint, fresh bool) error
	Usable(context.Context) error
	Hidden(context.Context) (checkpoint.Hidden, error)
	StandbysNeed(context.Context) (pglogrepl.LSN, error)
	NoteAdvanced(context.Context, *checkpoint.Gap) error
	StatsPeriod(context.Context) (string, error)
}

// Kafka is the part of sink.Kafka that this package uses.
type Kafka interface {
	Cut(commit uint64)
	Progress(settled uint64) sink.Progress
	ScanSettled(settled uint64) bool
	Foreign() []sink.Partition
	FindLost(context.Context) bool
	Lost() map[sink.Partition]int64
}

// Relay supplies what a checkpoint has besides positions and offsets. The Checkpointer may hold its lock during the calls.
type Relay interface {
	// State returns the facts that decide whether to save.
	State() State
	// Describe returns a checkpoint with Publication, Unpublished and Recent as of a position.
	Describe(mark pglogrepl.LSN) checkpoint.Checkpoint
	// FollowTimeline reports, once, that the standby which is read has reached a newer timeline.
	FollowTimeline() bool
}

// State is what a relay knows of its source.
type State struct {
	History slot.History
	Server  *slot.Info // may be nil
	// Tables are those of checkpoint.Checkpoint.
	Tables []string
	// Publication changes with the publication's fingerprint, but not with the time of its check.
	Publication string
	// RestartAt is a position that the stream has to begin at once it is saved, or zero.
	RestartAt pglogrepl.LSN
	// EventsWait reports that events were received and are not published.
	EventsWait bool
	// HasPublished reports that this process has published an event.
	HasPublished bool
}

// Options configure a Checkpointer and its Confirmer.
type Options struct {
	Relay Relay
	Store Store
	Sink  sink.Sink
	Kafka Kafka // nil if the sink only prints
	Gaps  *continuity.Book
	// Instance names the owner of a claim.
	Instance string
	// Reserve is how far the source may be confirmed beyond the checkpoint.
	Reserve pglogrepl.LSN
	// Polls says that the source is a cursor, which stores its own position.
	Polls bool
	// ConfirmNothing leaves the source where it is.
	ConfirmNothing bool
	// HasQuarantine says that events may wait in walpost's tables.
	HasQuarantine bool

	// OnOffsets is called after offsets were stored.
	OnOffsets func()
	// OnRegained is called with ErrRegained when the session has to end for a new claim.
	OnRegained func(error)
	// OnTakenOver is called with a TakenOverError.
	OnTakenOver func(error)

	Log *zap.Logger
	Now func() time.Time
}

// Checkpointer reads and writes the checkpoint, and knows what the stored one says. It is safe for concurrent use.
type Checkpointer struct {
	*availability
	opt       Options
	confirmer *Confirmer

	claim          atomic.Pointer[Claim]            // changes only under writeLock
	lastClaim      atomic.Pointer[continuity.Claim] // nil until this process has made one
	saved          atomic.Uint64                    // the position that this process wrote last
	unrecordedFrom atomic.Uint64                    // see continuity.Prior.UnrecordedFrom
	historyHidden  atomic.Bool                      // earlier relays left a checkpoint that this role may not read
	hasPublished   atomic.Bool                      // a relay has published from this slot
	noting         atomic.Bool                      // a loss is on its way from the sink to the gap book
	standby        atomic.Bool                      // another instance has claimed the checkpoint since this one

	topicsMu sync.Mutex
	topics   map[string]bool // written by this process, or found in a checkpoint

	writeLock        ctxlock.Mutex // held while a checkpoint is written; guards the rest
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
	unreachedCut     pglogrepl.LSN          // the last cut, if Kafka was too slow for it
	savedAt          time.Time
	savedTables      []string
	savedPublication string
}

// New returns a Checkpointer and its Confirmer. Call Renew before any other method.
func New(opt Options) (*Checkpointer, *Confirmer) {
	available := &availability{log: opt.Log, now: opt.Now}
	confirmer := &Confirmer{
		checkpoint: available, gaps: opt.Gaps, standbysNeed: opt.Store.StandbysNeed, log: opt.Log,
		nothing: opt.ConfirmNothing, exempt: opt.Polls || opt.Kafka == nil,
	}
	return &Checkpointer{availability: available, opt: opt, confirmer: confirmer, topics: make(map[string]bool), writeLock: ctxlock.New()}, confirmer
}

// Renew ends the current claim, and begins the one that next returns. No checkpoint is written meanwhile. replacement
// are the offsets that have yet to replace those of another history.
func (c *Checkpointer) Renew(next func(replacement map[checkpoint.Partition]int64) *Claim) {
	c.writeLock.Lock()
	defer c.writeLock.Unlock()
	var replacement map[checkpoint.Partition]int64
	if c.otherHistory { // otherwise the unsaved ones are dropped, because the next claim may begin before their position
		replacement = c.claim.Load().unsaved
	}
	c.claim.Store(next(replacement))
}

// WithLock calls do while no checkpoint is written, and no loss is between the sink and the gap book.
func (c *Checkpointer) WithLock(ctx context.Context, do func() error) error {
	if err := c.writeLock.LockContext(ctx); err != nil {
		return err
	}
	defer c.writeLock.Unlock()
	return do()
}

// Turn claims and saves the checkpoint, if that is due. Call it at each Interval.
func (c *Checkpointer) Turn(ctx context.Context) {
	c.confirmer.noteServer(c.opt.Relay.State().Server)
	c.confirmer.Confirm() // the relay may have become a synchronous standby, and the save may wait for a lock
	err := c.claimLater(ctx)
	if err == nil {
		err = c.regain(ctx)
	}
	if err == nil {
		err = c.save(ctx)
	}
	if err != nil && ctx.Err() == nil && !c.GoOnWithout(err) {
		c.log.Warn("cannot write the checkpoint", zap.Error(err))
	}
}

// ErrRegained ends a claim that started without the checkpoint. The next one starts with it.
var ErrRegained = errors.New("the checkpoint can be used again")

// regain checks whether a disabled checkpoint is usable again, as after a grant.
func (c *Checkpointer) regain(ctx context.Context) error {
	claim := c.claim.Load()
	if !c.isRegainDue() || c.opt.Kafka == nil || !claim.Started() || !c.confirmer.OnProvenStream() {
		return nil
	}
	err := continuity.CallStore(ctx, c.opt.Store.Usable)
	switch {
	case err == nil && claim.unrecorded.Load():
		c.opt.OnRegained(ErrRegained)
	case err == nil: // the claim still holds
		err = c.opt.Gaps.Reload(ctx)
		if err == nil {
			err = c.locked(ctx, claim, func() error { return c.write(ctx, c.progressAt(claim.mark())) })
		}
	}
	return c.disableIfUnusable(err)
}

// disableIfUnusable disables the checkpoint if err says that its tables cannot be used. It returns any other error.
func (c *Checkpointer) disableIfUnusable(err error) error {
	if errors.Is(err, checkpoint.ErrNoStore) {
		c.Disable(err)
		return nil
	}
	return err
}

// RepeatLostSaves compares the checkpoint that a new session has read with what the claim has saved. A restored or
// promoted server can lack the latest offsets, and the next position must not be stored as exact without them.
func (c *Checkpointer) RepeatLostSaves(read *checkpoint.Checkpoint) {
	if read == nil {
		return
	}
	c.writeLock.Lock()
	defer c.writeLock.Unlock()
	claim := c.claim.Load()
	for p, offset := range read.Offsets {
		if saved := claim.stored[p]; saved > offset {
			claim.unsaved[p] = max(claim.unsaved[p], saved)
		}
	}
}

// TimelineChanged holds back confirmations until the checkpoint has the new timeline.
func (c *Checkpointer) TimelineChanged() {
	c.confirmer.limit.Store(confirmNone)
	c.writeLock.Lock()
	defer c.writeLock.Unlock()
	c.otherTimeline = true
}

// FollowTimeline notes that the standby of the last session has reached a newer timeline while the relay read its slot.
func (c *Checkpointer) FollowTimeline() {
	c.writeLock.Lock()
	defer c.writeLock.Unlock()
	c.followLocked()
}

func (c *Checkpointer) followLocked() {
	if c.opt.Relay.FollowTimeline() {
		c.otherTimeline = true
	}
}

// Saved returns the position that this process wrote last.
func (c *Checkpointer) Saved() pglogrepl.LSN { return pglogrepl.LSN(c.saved.Load()) }

// Durable returns the lowest position at which the next relay would begin.
func (c *Checkpointer) Durable() pglogrepl.LSN {
	if c.Disabled() {
		return c.claim.Load().mark()
	}
	return c.Saved()
}

// LastClaim returns this process's latest claim, or nil.
func (c *Checkpointer) LastClaim() *continuity.Claim { return c.lastClaim.Load() }

// UnrecordedFrom returns continuity.Prior.UnrecordedFrom.
func (c *Checkpointer) UnrecordedFrom() pglogrepl.LSN { return pglogrepl.LSN(c.unrecordedFrom.Load()) }

// HasPublished reports whether a checkpoint has shown that a relay published from this slot.
func (c *Checkpointer) HasPublished() bool { return c.hasPublished.Load() }
