package relay

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/ctxlock"
	"github.com/walpost/walpost/internal/pg/streaming"
	"github.com/walpost/walpost/internal/relay/audit"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/sink"
)

const (
	// checkpointInterval is how often the chores take a turn.
	checkpointInterval = progress.Interval
	// checkpointTimeout bounds a call of the store.
	checkpointTimeout = continuity.StoreTimeout
)

// idleInterval is how often the relay reads those of walpost's tables in which it expects no change.
const idleInterval = 30 * time.Second

// chores is the relay's background work. One goroutine runs the chores in turn, because they share the
// store's connection. Each keeps its own state and interval, and returns at once when it is not due.
type chores struct {
	*env
	sink         sink.Sink
	kafka        Kafka // nil: the sink only prints
	monitor      Monitor
	status       *status
	syncWaiting  func(context.Context) error
	confirmer    *progress.Confirmer
	checkpointer *progress.Checkpointer
	publication  *publication
	copies       *copyCheck
	gaps         *continuity.Book
	backfills    *backfill.Scheduler
	verdicts     *verdicts
	streaming    *streaming.Policy

	topicIDs    *audit.TopicIDs
	forgotten   audit.ForgottenTopics
	maintenance audit.Maintenance
	deletions   audit.Deletions
	recheck     backfill.Recheck
	inVain      *inVain

	turnLock ctxlock.Mutex // held during a turn
	finished atomic.Bool
}

func newChores(p *parts) *chores {
	store := p.opt.Store
	return &chores{
		env: p.env, sink: p.sink, kafka: p.kafka, monitor: p.monitor, status: p.status, confirmer: p.confirmer, checkpointer: p.checkpointer,
		publication: p.publication, copies: p.copies, gaps: p.gaps, backfills: p.backfills, verdicts: p.verdicts, streaming: &p.streaming,
		syncWaiting: p.syncWaiting, topicIDs: p.topicIDs, inVain: &p.inVain, turnLock: ctxlock.New(),
		forgotten:   audit.ForgottenTopics{Store: store, Log: p.log},
		maintenance: audit.Maintenance{Store: store, IdleInterval: p.opt.Source.IdleInterval, Log: p.log},
		deletions:   audit.Deletions{Store: store, Rows: &p.recent.rows, Tables: p.opt.Translator.Tables, Source: p.opt.Backfill, Log: p.log},
	}
}

// run takes a turn every second until ctx ends. Its error says that another relay has taken over.
func (c *chores) run(ctx context.Context) error {
	tick := time.NewTicker(checkpointInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			select {
			case err := <-c.takeover: // while the relay was stopping
				return err
			default:
				return nil
			}
		case err := <-c.takeover:
			return err
		case <-tick.C:
		}
		// A start has the store's connection to itself, because every event waits for it. It costs at most one turn.
		if !c.current().hasJustBegun(checkpointInterval) {
			c.turn(ctx)
		}
	}
}

func (c *chores) turn(ctx context.Context) {
	c.turnLock.Lock()
	defer c.turnLock.Unlock()
	if c.finished.Load() {
		return
	}
	if c.watchSuccessor(ctx) {
		return
	}
	c.askKafka(ctx, c.watchKafka) // before the checkpoint, whose offsets would hide a loss
	c.checkpointer.Turn(ctx)
	if c.publication.hasPassed(0, c.checkpointer.Durable()) {
		c.restartSession(errPassed)
	}
	c.resumeStreaming()
	defer func() { _ = c.syncWaiting(ctx) }() // it fails only when ctx ends
	if !c.usesStore() {
		return
	}
	c.noteInVain(ctx)
	c.forgetSnapshot(ctx)
	c.forgotten.Refresh(ctx, c.now(), c.sink.Status().Deleted)
	c.askKafka(ctx, c.keepTopicIDs)
	c.askKafka(ctx, c.watchTopicIDs)
	c.maintenance.Refresh(ctx, c.now())
	c.countDeleted(ctx)
	c.syncGaps(ctx)
	c.recheckProofs(ctx)
	if c.backfills.Poll(ctx) {
		c.restartSession(backfill.ErrDue)
	}
}

// usesStore reports whether the checkpoint is on and the relay has connected to its source.
func (c *chores) usesStore() bool {
	return !c.checkpointer.Disabled() && c.status.history().SystemID != ""
}

// askKafka runs a chore that can wait seconds for Kafka, and keeps the gaps current until it returns.
// Otherwise the relay would stay ready over a gap that another process has recorded (I9).
func (c *chores) askKafka(ctx context.Context, chore func(context.Context)) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		chore(ctx)
	}()
	for {
		select {
		case <-done:
			return
		case <-time.After(checkpointInterval):
			if c.usesStore() && !c.finished.Load() {
				c.syncGaps(ctx)
			}
		}
	}
}

// syncGaps writes and reads the gaps, and lets the slot pass those that have become durable.
func (c *chores) syncGaps(ctx context.Context) {
	unwritten := c.gaps.Unwritten()
	err := c.gaps.Sync(ctx)
	switch {
	case err == nil || ctx.Err() != nil:
	case unwritten && errors.Is(err, checkpoint.ErrNoStore):
		c.checkpointer.Disable(err) // the checkpoint stays before the gap, which only this process knows
	case errors.Is(err, checkpoint.ErrNoStore):
		// An idle relay writes nothing, so only this read shows that its tables are gone.
		if err := continuity.CallStore(ctx, c.opt.Store.Usable); errors.Is(err, checkpoint.ErrNoStore) {
			c.checkpointer.Disable(err)
		}
	default:
		c.log.Debug("cannot read gap records", zap.Error(err))
	}
	if unwritten && err == nil || c.confirmer.StandbyRowUnknown() {
		if err := c.confirmer.NoteStandbyRow(ctx); err != nil {
			c.log.Debug("cannot determine the WAL position of the gap record", zap.Error(err))
		}
	}
	if unwritten {
		c.confirmer.Confirm()
	}
}

// finish stops the chores before the slot is parked: a later write would be an unread change in the slot.
// It waits a moment for a turn that is under way.
func (c *chores) finish(ctx context.Context) {
	c.finished.Store(true)
	ctx, cancel := context.WithTimeout(ctx, patienceAtEnd/2)
	defer cancel()
	if c.turnLock.LockContext(ctx) == nil {
		c.turnLock.Unlock()
	}
}
