package relay

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot"
)

// status is what the goroutines tell about themselves. Snapshot derives the
// rest.
type status struct {
	*env
	received  atomic.Uint64 // events that were handed to the sink
	published atomic.Uint64 // events that Kafka has acknowledged

	snapshotting atomic.Pointer[snapshotSize] // nil unless the current term publishes the initial snapshot

	mu      sync.Mutex
	started time.Time
	state   health.State // as set; Snapshot refines "connected" states
	since   time.Time
	reason  health.Code
	err     error
	known   slot.History // of the last session
	initial bool         // rows are published that come before the stream

	judged      health.State // of the last Snapshot
	judgedSince time.Time    // when a Snapshot first had that state

	openTransaction error // what a snapshot of the tables waits for; see whileNaming

	locked error // the lock of another session that has ended the last session; nil: none has

	failed *failure // why sessions end; nil: none has

	poison    *health.PoisonedEvent
	poisonErr error
	poisoned  atomic.Bool // poison is set; read on the hot path

	lastHeard time.Time // local clock: last keepalive or Begin
	zeroAt    time.Time // local clock: nothing was unpublished
	leftAt    time.Time // local clock: what was committed before it is published, as the checkpoint says
	firstAt   time.Time // local clock: the first session began
	newest    time.Time // commit time of the newest published event
	came      time.Time // commit time of the newest transaction with events that the stream has brought
	lastAck   time.Time

	skew    [2]time.Duration // server minus local: maximum of this and the last period
	skewSet [2]bool
	skewAt  time.Time

	ignored map[string]uint64
	headers headers

	rated [2]sample // of the published count, up to a minute apart
}

// failure is a fault that ends sessions. It lasts until progress disproves it; a new session does not.
type failure struct {
	mark        pglogrepl.LSN // the position that the relay has to pass
	reason      health.Code
	err         error
	recurs      bool // a new session starts well, and fails at the same position
	since, last time.Time
}

// unresolved returns the last failure, unless the relay has passed its position or caught up since. The mutex is held.
func (s *status) unresolved(mark pglogrepl.LSN) *failure {
	if f := s.failed; f != nil && mark <= f.mark && !s.zeroAt.After(f.last) {
		return f
	}
	return nil
}

type sample struct {
	at    time.Time
	count uint64
}

// skewPeriod is half the window over which the clock offset is a maximum: the
// sample that travelled fastest is the truest.
const skewPeriod = 150 * time.Second

func newStatus(e *env) *status {
	now := e.now()
	return &status{env: e, started: now, since: now, state: health.Starting, ignored: make(map[string]uint64)}
}

func (s *status) set(now time.Time, state health.State, reason health.Code, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.state != state || s.reason != reason {
		s.since = now
	}
	s.state, s.reason, s.err = state, reason, err
}

// ended notes how a session has ended, at the low-water mark. It returns when that fault began.
func (s *status) ended(now time.Time, streamed bool, mark pglogrepl.LSN, reason health.Code, err error) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.locked = nil; pg.IsLocked(err) {
		s.locked = err
	}
	f := &failure{mark: max(mark, failedCommit(err)), reason: reason, err: err, recurs: streamed && recurs(reason, err), since: now, last: now}
	switch old := s.unresolved(mark); {
	case old == nil:
	case old.reason == reason:
		f.since = old.since
	case old.recurs && !f.recurs:
		return now // the older fault is still ahead
	}
	s.failed = f
	return f.since
}

// whileNaming gives a context for calls that wait for open transactions or a synchronous standby. Until stop is called, the
// status names what they wait for.
func (s *status) whileNaming(ctx context.Context) (_ context.Context, stop func()) {
	stopped := false
	tell := func(why *pg.Error) {
		pg.TellWait(ctx, why)
		s.mu.Lock()
		defer s.mu.Unlock()
		switch {
		case stopped:
		case errors.Is(why, slot.ErrOpenTransaction):
			s.openTransaction = why
		case errors.Is(why, pg.ErrNoStandby):
			s.state, s.reason, s.err = health.Holding, health.StandbyMissing, why
		}
	}
	return pg.OnWait(ctx, tell), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		stopped, s.openTransaction = true, nil
	}
}

func (s *status) is(state health.State, reason health.Code) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.state == state && s.reason == reason
}

func (s *status) connected(now time.Time, h slot.History) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.known, s.initial = h, false
	s.state, s.reason, s.err, s.since = health.CatchingUp, health.Code{}, nil, now
}

// began notes what the checkpoint says of the time before the session.
func (s *status) began(now time.Time, left *checkpoint.Checkpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.firstAt.IsZero() {
		s.firstAt = now
	}
	if left != nil && left.Unpublished != nil {
		s.leftAt = now.Add(-*left.Unpublished)
	}
}

// connecting says that the session is none yet: there is no stream to hear from.
func (s *status) connecting(now time.Time, h slot.History) {
	s.connected(now, h)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.initial = true
}

func (s *status) disconnected() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastHeard = time.Time{}
}

func (s *status) newestEvent() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest
}

func (s *status) history() slot.History {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.known
}

// follow notes that the standby which is streamed from has come to a newer timeline.
func (s *status) follow(timeline int32) (is bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if is = timeline > s.known.Timeline; is {
		s.known.Timeline = timeline
	}
	return is
}

// heard notes a message of the server with its clock.
func (s *status) heard(now, server time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastHeard = now
	if now.Sub(s.skewAt) > skewPeriod {
		s.skew[1], s.skewSet[1] = s.skew[0], s.skewSet[0]
		s.skewSet[0], s.skewAt = false, now
	}
	if d := server.Sub(now); !s.skewSet[0] || d > s.skew[0] {
		s.skew[0], s.skewSet[0] = d, true
	}
}

func (s *status) clockSkew() (time.Duration, bool) {
	if s.skewSet[1] { // heard leaves no current period without a sample
		return max(s.skew[0], s.skew[1]), true
	}
	return s.skew[0], s.skewSet[0]
}

// serverAhead returns the server's clock minus the local one.
func (s *status) serverAhead() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	skew, _ := s.clockSkew()
	return skew
}

// caughtUp notes that nothing was unpublished at this instant.
func (s *status) caughtUp(now time.Time) {
	s.mu.Lock()
	s.zeroAt = now
	s.mu.Unlock()
}

func (s *status) acked(now, newest time.Time) {
	s.mu.Lock()
	s.lastAck = now
	if newest.After(s.newest) {
		s.newest = newest
	}
	s.mu.Unlock()
}

// ackedAt returns when the sink last settled a record.
func (s *status) ackedAt() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastAck
}

// brought notes a transaction with events that comes from the stream. All that was committed before it has come.
func (s *status) brought(committed time.Time) {
	s.mu.Lock()
	if committed.After(s.came) {
		s.came = committed
	}
	s.mu.Unlock()
}

func (s *status) setPoison(p health.PoisonedEvent, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.poisoned.Store(true)
	if old := s.poison; old != nil && old.CommitLSN == p.CommitLSN && old.Ordinal == p.Ordinal {
		p.Since = old.Since // it came again with a new session
	}
	s.poison, s.poisonErr = &p, err
}

func (s *status) clearPoison() {
	if !s.poisoned.Load() {
		return
	}
	s.mu.Lock()
	s.poison, s.poisonErr = nil, nil
	s.poisoned.Store(false)
	s.mu.Unlock()
}

func (s *status) ignore(reason string) { s.ignoreN(reason, 1) }

// ignoreN counts changes that this relay does not send.
func (s *status) ignoreN(reason string, n int) {
	s.opt.Metrics.EventIgnored(reason, n)
	s.mu.Lock()
	s.ignored[reason] += uint64(n)
	s.mu.Unlock()
}

// rate is the number of events published per second over about the last minute.
// It takes its samples when it is called.
func (s *status) rate(now time.Time, published uint64) float64 {
	if s.rated[1].at.IsZero() {
		s.rated[0] = sample{at: s.started}
		s.rated[1] = s.rated[0]
	}
	if now.Sub(s.rated[1].at) >= 30*time.Second {
		s.rated[0], s.rated[1] = s.rated[1], sample{now, published}
	}
	if d := now.Sub(s.rated[0].at).Seconds(); d > 0 {
		return float64(published-s.rated[0].count) / d
	}
	return 0
}
