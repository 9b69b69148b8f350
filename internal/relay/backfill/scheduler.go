package backfill

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/ctxlock"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/continuity"
)

// ErrDue ends a session so that a backfill can run.
var ErrDue = errors.New("missing events must be backfilled from the table first")

const (
	// requestInterval is how often the scheduler checks whether the tables are small enough for an
	// automatic backfill, and retryInterval how soon it tries again after an error.
	requestInterval = time.Minute
	retryInterval   = 5 * time.Second
	// checkTimeout bounds how long the stream waits while the connection for Check is broken.
	checkTimeout = 10 * time.Second
)

// Relay is what the scheduler needs to know of the relay.
type Relay interface {
	// StreamsFirst reports whether the stream still has events that precede those of the gap.
	StreamsFirst(checkpoint.Gap) bool
	// QuarantineFull reports whether an event waits for room. Only a streaming relay can make room.
	QuarantineFull() bool
	// Passed reports whether the stream is publishing events that are newer than those of the gap.
	Passed(checkpoint.Gap) bool
}

// SchedulerOptions configure a Scheduler.
type SchedulerOptions struct {
	Source Source // nil: gaps cannot be filled
	Store  Store
	Gaps   *continuity.Book
	Relay  Relay
	Log    *zap.Logger
	Now    func() time.Time
	// LogRecovery, if set, lifts the size limit for the gaps of a lost slot. It is called before their request.
	LogRecovery func(context.Context)
}

// Scheduler decides when gaps are filled. A backfill runs between two sessions, before the stream brings
// newer events. The scheduler requests one itself if no operator is needed and the tables are small. It
// is safe for concurrent use.
type Scheduler struct {
	opt SchedulerOptions

	olderOpen atomic.Bool                    // open transactions have outlasted a backfill's wait, and the stream goes on
	underWay  atomic.Bool                    // a backfill has its snapshot, or waits for it
	late      atomic.Pointer[checkpoint.Gap] // a gap that the stream has passed; see Late
	requestAt atomic.Pointer[time.Time]      // the earliest time for the next request; nil: at once

	turn        ctxlock.Mutex // admits one caller to the Source at a time; guards the rest
	lastErr     string        // why the last request failed
	interrupted bool          // that fault passes
	olderThan   string        // the awaited transactions are older than this one
}

// NewScheduler returns a scheduler.
func NewScheduler(opt SchedulerOptions) *Scheduler { return &Scheduler{opt: opt, turn: ctxlock.New()} }

// Due returns the gaps to fill now.
func (s *Scheduler) Due() []checkpoint.Gap {
	if s.olderOpen.Load() {
		return nil
	}
	return s.requested()
}

// requested is Due, also while an older transaction is open.
func (s *Scheduler) requested() []checkpoint.Gap {
	if !s.possible() {
		return nil
	}
	return slices.DeleteFunc(s.opt.Gaps.Open(), func(g checkpoint.Gap) bool {
		return !g.Requested || g.To == 0 || s.opt.Relay.StreamsFirst(g)
	})
}

func (s *Scheduler) possible() bool { return s.opt.Source != nil && !s.opt.Relay.QuarantineFull() }

// ComesFirst reports whether some of the stored gaps are filled before a session streams.
func (s *Scheduler) ComesFirst(stored []checkpoint.Gap) bool {
	return s.possible() && slices.ContainsFunc(stored, func(g checkpoint.Gap) bool {
		return (g.Requested && !s.olderOpen.Load() || g.Refillable() && s.mayRequest()) && !s.opt.Relay.StreamsFirst(g)
	})
}

// Begin marks a backfill as under way until end is called.
func (s *Scheduler) Begin() (end func()) {
	s.underWay.Store(true)
	return func() { s.underWay.Store(false) }
}

// Reconsider allows the next request at once, because there are other gaps than at the last one.
func (s *Scheduler) Reconsider() { s.requestAt.Store(nil) }

func (s *Scheduler) postpone(wait time.Duration) { s.requestAt.Store(new(s.opt.Now().Add(wait))) }

func (s *Scheduler) mayRequest() bool {
	at := s.requestAt.Load()
	return at == nil || s.opt.Now().After(*at)
}

// Poll is called regularly. It reports whether the session should end for a backfill.
func (s *Scheduler) Poll(ctx context.Context) bool {
	if s.underWay.Load() {
		return false
	}
	if s.opt.Gaps.Any(func(g checkpoint.Gap) bool { return g.ID > 0 && g.Refillable() }) {
		s.Request(ctx)
	}
	s.noteLate(s.isOvertaken)
	due := s.requested()
	if len(due) == 0 {
		return false
	}
	// An operator's request finds the stream past the gap, where waiting would save no order.
	waits := !s.olderOpen.Load() && slices.ContainsFunc(due, func(g checkpoint.Gap) bool { return !g.Asked })
	return (waits || s.olderEnded(ctx)) && !s.underWay.Load()
}

// Check is called before the stream brings events that may be newer than those of a gap. It writes the
// gaps, requests a backfill of those that need no operator, and returns ErrDue if one has to run first.
// After any fault that lasts, the stream goes on (I10).
func (s *Scheduler) Check(ctx context.Context) error {
	if s.opt.Source == nil || len(s.opt.Gaps.Open()) == 0 {
		return nil
	}
	patience, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	known, err := s.checkOnce(ctx)
	for backoff := (retry.Backoff{Min: 50 * time.Millisecond, Max: time.Second}); pg.IsPassing(err) && retry.Wait(patience, backoff.Next()) == nil; {
		known, err = s.checkOnce(ctx)
	}
	if s.olderOpen.Load() {
		s.olderEnded(patience)
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case known && s.worthWaiting(patience):
		return ErrDue
	case err != nil:
		s.opt.Log.Warn("cannot read or write gap records; newer events may be published before a gap is backfilled", zap.Error(err))
		s.noteLate(func(checkpoint.Gap) bool { return true })
	default:
		s.noteLate(s.isOvertaken) // the backfill may have begun by the next Poll
	}
	return nil
}

// worthWaiting reports whether the stream should stop for a due backfill. If the stream has passed the gaps of an
// operator's request, waiting for open transactions would save no order.
func (s *Scheduler) worthWaiting(ctx context.Context) bool {
	due := s.Due()
	return slices.ContainsFunc(due, func(g checkpoint.Gap) bool { return !g.Asked || !s.opt.Relay.Passed(g) }) || len(due) > 0 && s.olderEnded(ctx)
}

// checkOnce reports whether the gaps are written and read, even if the request has failed.
func (s *Scheduler) checkOnce(ctx context.Context) (known bool, err error) {
	if err := s.opt.Gaps.Sync(ctx); err != nil {
		return false, err
	}
	interrupted := s.request(ctx, true) // it waits for a request that is under way
	if err := s.opt.Gaps.Reload(ctx); err != nil {
		return false, err
	}
	return true, interrupted
}

// Request asks for a backfill of the gaps that need no operator, if the tables are small. The stream
// would wait too long for a large one.
func (s *Scheduler) Request(ctx context.Context) { _ = s.request(ctx, false) }

// request returns the error of an attempt that may succeed a moment later. After such an attempt, an
// urgent one does not wait for retryInterval.
func (s *Scheduler) request(ctx context.Context, urgent bool) (interrupted error) {
	if err := s.turn.LockContext(ctx); err != nil {
		return err
	}
	defer s.turn.Unlock()
	if s.opt.Source == nil || !s.mayRequest() && (!urgent || !s.interrupted) {
		return nil
	}
	s.postpone(requestInterval)
	err := s.requestIfSmall(ctx)
	s.interrupted = pg.IsPassing(err) && !errors.Is(err, context.DeadlineExceeded)
	if err == nil {
		s.lastErr = ""
		return nil
	}
	s.postpone(retryInterval)
	level := zapcore.WarnLevel
	if err.Error() == s.lastErr {
		level = zapcore.DebugLevel
	}
	s.lastErr = err.Error()
	s.opt.Log.Log(level, "gap backfill postponed", zap.Error(err))
	if s.interrupted {
		return err
	}
	return nil
}

func (s *Scheduler) requestIfSmall(ctx context.Context) error {
	if err := s.opt.Gaps.Sync(ctx); err != nil { // only a written gap can be requested
		return err
	}
	gaps := slices.DeleteFunc(s.opt.Gaps.Open(), func(g checkpoint.Gap) bool { return !g.Refillable() })
	plan, due := Next(gaps)
	if !due {
		s.Reconsider()
		return nil
	}
	if slices.ContainsFunc(gaps, s.hasNoSizeLimit) {
		s.opt.LogRecovery(ctx)
	} else if small, err := s.opt.Source.Small(ctx, plan.Selection); !small && !pg.IsLocked(err) {
		// A lock belongs to a transaction that the backfill waits for. TooLarge measures the tables after that.
		return err
	}
	if err := s.opt.Gaps.Change(ctx, s.opt.Store.RequestAutoRefill); err != nil {
		return err
	}
	s.Reconsider() // the next gap must not wait for requestInterval
	return nil
}

// hasNoSizeLimit reports whether the operator has chosen in advance to backfill the gap from tables of any size.
func (s *Scheduler) hasNoSizeLimit(g checkpoint.Gap) bool {
	return s.opt.LogRecovery != nil && stored.KindOf(g.Reason).OfLostSlot
}

// TooLarge returns the gaps to leave to an operator, so that the rest of an automatic backfill takes only seconds.
func (s *Scheduler) TooLarge(ctx context.Context, plan Plan) (large []checkpoint.Gap, err error) {
	if plan.asked() || slices.ContainsFunc(plan.Gaps, s.hasNoSizeLimit) {
		return nil, nil
	}
	if small, err := s.opt.Source.Small(ctx, plan.Selection); small || err != nil {
		return nil, err
	}
	var kept []checkpoint.Gap
	for _, g := range plan.Gaps {
		small, err := s.opt.Source.Small(ctx, selectTables(append(kept, g)...))
		switch {
		case err != nil:
			return nil, err
		case small:
			kept = append(kept, g)
		default:
			large = append(large, g)
		}
	}
	return large, nil
}

// StopWaiting lets the stream go on until the transactions that are open have ended.
func (s *Scheduler) StopWaiting(ctx context.Context) {
	s.olderOpen.Store(true)
	s.opt.Log.Warn("gap backfill postponed", zap.Error(ErrOlder), zap.Stringer("hint", olderHint))
	s.noteLate(func(g checkpoint.Gap) bool { return g.Requested })
	s.olderEnded(ctx)
}

// olderEnded reports, without waiting, whether the transactions have ended that were open at the first of a series of calls.
func (s *Scheduler) olderEnded(ctx context.Context) bool {
	if s.turn.LockContext(ctx) != nil {
		return false
	}
	defer s.turn.Unlock()
	xid, err := s.opt.Source.AwaitOlder(ctx, s.olderThan, 0)
	switch {
	case err == nil:
		s.olderThan = ""
		s.olderOpen.Store(false)
	case errors.Is(err, ErrOlder):
		s.olderThan = xid
	default:
		s.opt.Log.Debug("cannot check for open transactions", zap.Error(err))
	}
	return err == nil
}
