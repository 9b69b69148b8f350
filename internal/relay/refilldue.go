package relay

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/retry"
)

// refills decides when gaps are filled from the tables. Relay.refill fills them, between two sessions.
type refills struct {
	*env
	tracker        *checkpoint.Tracker
	monitor        Monitor
	tables         *outboxes
	gaps           *gaps
	publication    *publication
	quarantineFull func() bool
	recovery       interface {
		disabled() bool
		mustRecover() bool
	}

	olderOpen        atomic.Bool   // a refill waits for older transactions, and the stream goes on
	underWay         atomic.Bool   // a refill has its snapshot, or is about to take it
	taken            atomic.Uint64 // the stream has brought everything below, see streamsFirst
	readsReplacement atomic.Bool   // the rows that are streamed next are of a table that replaced another

	mu          sync.Mutex // held while the relay asks for a refill; guards the rest
	lastErr     string     // why the last refill could not be asked for
	interrupted bool       // that reason passes
	olderThan   string     // transactions that a refill waits for are older than this one
	olderEnded  time.Time  // when they were found to have ended
	waitedLong  bool       // see untilEndedAtStart
}

// dueGaps are the gaps that are to be refilled now. Their events come before the stream, because
// they are older. But if a table was replaced, the stream still has events of the old table,
// which cannot be read any more. These are older than the rows of the new table, and go first.
func (r *refills) dueGaps() []checkpoint.Gap {
	if r.olderOpen.Load() {
		return nil
	}
	return r.wantedGaps()
}

// wantedGaps are dueGaps, also while an older transaction is open.
func (r *refills) wantedGaps() []checkpoint.Gap {
	if r.opt.Refill == nil || r.quarantineFull() { // see errFull
		return nil // a session that ended for them would begin again for ever
	}
	return slices.DeleteFunc(r.gaps.requested(), r.streamsFirst)
}

// streamsFirst says that the stream still has events from before a gap: they come before what is missing. Or it
// may still pass over some. A gap that came with a dump may begin at a position that the WAL of this server does
// not have.
func (r *refills) streamsFirst(g checkpoint.Gap) bool {
	if g.To > r.tracker.Mark() && !r.readsReplacement.Load() && replaced(r.tables.entries(), r.publication.current()) {
		return true // see dueGaps
	}
	if good := r.monitor.Latest().Good; good != nil && g.From > good.CurrentLSN {
		return false
	}
	return g.Reason == checkpoint.PublicationChanged && (g.From > max(r.tracker.Mark(), pglogrepl.LSN(r.taken.Load())) || r.publication.passesOver())
}

// took notes that the stream has brought everything below lsn.
func (r *refills) took(lsn pglogrepl.LSN) { r.taken.Store(max(r.taken.Load(), uint64(lsn))) }

// ErrOlder says that PostgreSQL gives no snapshot of the tables yet.
var ErrOlder = errors.New("a transaction that began before is still running; events flow on meanwhile")

// UntilEnded is how long older transactions may take to end while nothing is published.
const UntilEnded = 2 * time.Second

// untilEndedAtStart takes its place once, where a relay starts behind a slot that was lost or released. Events have waited for
// long then, and their order is worth a minute more.
const untilEndedAtStart = time.Minute

// waitsLong says whether that is so. The caller holds mu.
func (r *refills) waitsLong() bool {
	return !r.waitedLong && r.recovery.mustRecover() && slices.ContainsFunc(r.gaps.all(), func(g checkpoint.Gap) bool {
		return g.Reason == checkpoint.SlotMissing || g.Reason == checkpoint.SlotLost || g.Reason == checkpoint.Released
	})
}

// awaitOlder waits until a snapshot of the tables can be taken. With ErrOlder the stream goes on without the refill,
// and recovery.run looks again.
func (r *refills) awaitOlder(ctx context.Context, wait time.Duration) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.opt.AwaitOlder == nil || r.now().Sub(r.olderEnded) < askAgain {
		return nil
	}
	xid, err := r.opt.AwaitOlder(ctx, r.olderThan, wait)
	if errors.Is(err, ErrOlder) && r.waitsLong() {
		if wait == 0 {
			return err // the session decides whether the stream goes first
		}
		r.waitedLong = true
		r.log.Warn("events wait for a transaction to end, so that those of the gap come first", zap.Duration("at_most", untilEndedAtStart), zap.String("hint", `"walpost status" names the transaction`))
		xid, err = r.opt.AwaitOlder(ctx, xid, untilEndedAtStart)
	}
	if err != nil && !errors.Is(err, ErrOlder) {
		return err
	}
	if r.olderThan = xid; err == nil {
		r.olderThan, r.olderEnded = "", r.now()
	}
	if was := r.olderOpen.Swap(err != nil); err != nil && !was {
		r.log.Warn("the gap is not refilled yet", zap.Error(err), zap.String("hint", `"walpost status" names the transaction`))
	}
	return err
}

// askInterval is how often it is found out whether gaps can be filled without an operator, and
// askAgain is when, after the server could not be asked.
const (
	askInterval = time.Minute
	askAgain    = 5 * time.Second
)

// request asks for a refill without an operator, if the tables are small. Reading a
// large one takes long, and the stream would wait for it.
func (r *refills) request(ctx context.Context) (requested bool) {
	requested, _ = r.tryRequest(ctx, false)
	return requested
}

// tryRequest is request. It also gives the error of a try that was interrupted, and may succeed a moment later. After
// such a try, an urgent one does not wait for askAgain.
func (r *refills) tryRequest(ctx context.Context, urgent bool) (requested bool, interrupted error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.gaps.mayRequestRefill() && !(urgent && r.interrupted) {
		return false, nil
	}
	r.gaps.requestRefillAt(r.now().Add(askInterval))
	small, err := r.opt.TablesSmall(ctx)
	ended := r.now()                                                            // TablesSmall has waited for older transactions
	if errors.Is(err, ErrOlder) && r.gaps.update(ctx) == nil && r.waitsLong() { // at a start the gaps are not read yet
		ended, err = time.Time{}, nil // the refill waits on
	}
	if err == nil && small {
		err = r.gaps.update(ctx) // what is not written cannot be requested
	}
	if err == nil && small {
		err = r.opt.Store.RequestAutoRefill(ctx)
		r.gaps.refresh()
		r.olderThan, r.olderEnded = "", ended
		r.olderOpen.Store(false)
	}
	if r.interrupted = pg.IsPassing(err) && !errors.Is(err, context.DeadlineExceeded); r.interrupted {
		interrupted = err
	}
	if err != nil {
		r.gaps.requestRefillAt(r.now().Add(askAgain))
		level := zapcore.WarnLevel
		if err.Error() == r.lastErr { // said already
			level = zapcore.DebugLevel
		}
		r.lastErr = err.Error()
		r.log.Log(level, "the gap is not refilled yet", zap.Error(err))
		return false, interrupted
	}
	r.lastErr = ""
	return small, nil
}

// prepare writes the gaps, and requests a refill of those that need no operator. errRefill says that the session
// is to be left for them: what is missing comes before what the stream brings. Where the connection breaks, it asks
// again for lookTimeout. After that, and after any other error, the stream goes on (I10).
func (r *refills) prepare(ctx context.Context) error {
	if r.opt.Refill == nil || r.recovery.disabled() || len(r.gaps.all()) == 0 {
		return nil
	}
	patience, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	known, err := r.lookAtGaps(ctx)
	for backoff := (retry.Backoff{Min: 50 * time.Millisecond, Max: time.Second}); pg.IsPassing(err) && retry.Wait(patience, backoff.Next()) == nil; {
		r.gaps.refresh()
		known, err = r.lookAtGaps(ctx)
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx) // it is not known whether a gap comes first
	case known && len(r.dueGaps()) > 0:
		return errRefill
	case err != nil:
		r.log.Warn("gaps not written or read: newer events may be published before those of a gap", zap.Error(err))
	}
	return nil
}

// lookAtGaps is one try of prepare. known says that the gaps are written and read, though the request may have failed.
func (r *refills) lookAtGaps(ctx context.Context) (known bool, err error) {
	if err := r.gaps.update(ctx); err != nil {
		return false, err
	}
	_, interrupted := r.tryRequest(ctx, true) // it waits for one that is under way
	r.gaps.refresh()
	if err := r.gaps.update(ctx); err != nil {
		return false, err
	}
	return true, interrupted
}

// comeFirst says whether gaps are filled before this session streams.
func (r *refills) comeFirst(c *checkpoint.Checkpoint) bool {
	if r.quarantineFull() { // see errFull
		return false
	}
	return !r.olderOpen.Load() && slices.ContainsFunc(c.Gaps, func(g checkpoint.Gap) bool { return g.Requested && !r.streamsFirst(g) }) ||
		slices.ContainsFunc(c.Gaps, func(g checkpoint.Gap) bool { return g.Refillable() && !r.streamsFirst(g) }) && r.gaps.mayRequestRefill()
}
