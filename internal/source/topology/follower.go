package topology

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/job"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Options configure a Follower. All fields are required.
type Options struct {
	Config      *config.Config
	Source      source.Failover
	Outbox      *tables.Outbox
	Hosts       *pg.Hosts
	Store       *checkpoint.Store
	Application string // application_name
	ReadOnly    bool   // the relay confirms nothing, and so records no gaps
	Log         *zap.Logger

	NoteGap func(checkpoint.Gap)  // hands a gap to the relay
	Moved   func(*pgx.ConnConfig) // the next session uses another server
}

// Follower keeps one relay on the right server through failovers, and records the events that stay behind on an
// old primary.
type Follower struct {
	Options

	stream       atomic.Pointer[Session] // the newest
	look         job.Signal              // wakes FailoverJob
	primary      atomic.Pointer[written] // nil: unknown
	undecided    atomic.Bool             // the last Locate found two primaries
	onlyStale    atomic.Bool             // the last attempt at a session found only an old primary
	oldHasEvents atomic.Bool             // an old primary has events, or is not compared yet

	// Only FailoverJob uses these.
	compared  map[pg.Server]bool       // whether an old primary had events, by its state at the time
	staleGaps map[int32]checkpoint.Gap // by timeline
}

// NewFollower connects to nothing.
func NewFollower(opt Options) *Follower {
	return &Follower{Options: opt, look: job.NewSignal(), staleGaps: make(map[int32]checkpoint.Gap)}
}

// Session identifies the newest session, which may have ended.
func (f *Follower) Session() any { return f.stream.Load() }

// IsActive reports whether this instance has a session on the slot or cursor.
func (f *Follower) IsActive() bool {
	s := f.stream.Load()
	if s == nil {
		return false
	}
	select {
	case <-(*s).Done():
		return false
	default:
		return true
	}
}

// Locate chooses the server for the next session, and moves the checkpoint store and the slot monitor to it.
func (f *Follower) Locate(ctx context.Context) error {
	before := f.Hosts.Config()
	err := f.Hosts.Locate(ctx)
	if two := errors.Is(err, pg.ErrTwoPrimaries); !f.undecided.Swap(two) && two {
		f.look.Send()
	}
	if err == nil {
		if err = f.diverged(ctx); err != nil {
			f.Hosts.Ended(f.Hosts.Config())
		}
	}
	if err != nil {
		f.foundStale(err)
		return err
	}
	f.Store.ReadsStandby(f.Hosts.Writable() != f.Hosts.Config())
	if now := f.Hosts.Config(); now != before {
		f.Store.Move(f.Hosts.Writable())
		f.Moved(now)
	}
	return nil
}

// divergedTimeout bounds the comparison of a standby with its primary.
const divergedTimeout = 5 * time.Second

// diverged returns an error if the session's standby has WAL that the primary lacks. Its positions mean nothing on
// the primary, so the relay must neither read it nor write the checkpoint. It returns nil if a server does not
// answer.
func (f *Follower) diverged(ctx context.Context) error {
	standby, primary := f.Hosts.Config(), f.Hosts.Writable()
	if primary == standby {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, divergedTimeout)
	defer cancel()
	from, is, err := slot.Diverged(ctx, primary, standby, f.Application)
	if err != nil || !is || from == 0 { // without a common timeline, the primary may be an old one
		return nil
	}
	return &pg.Error{
		Err: pg.ErrDiverged,
		Text: fmt.Sprintf("the standby at %s, which has the slot, has WAL after %s that the primary lacks: "+
			"the primary was restored, or promoted without that WAL. The primary's events do not reach the relay",
			f.Hosts.Here().Address, from),
		Fix: problem.If("this persists", "rebuild the standby from the primary, point primary_conninfo at it, and run %q to backfill", walpost.Recover).
			Else("If another server was promoted only for a test, stop that server instead"),
	}
}

// Failed takes the outcome of an attempt to read from a server, and releases the server after an error. Waiting
// for a slot that is in use does not count as one.
func (f *Follower) Failed(at *pgx.ConnConfig, err error) {
	f.foundStale(err)
	if err != nil && !errors.Is(err, catalog.ErrInUse) {
		f.Hosts.Ended(at)
	}
}

// foundStale records whether an attempt at a session found only an old primary, and makes FailoverJob look at it.
func (f *Follower) foundStale(err error) {
	stale := errors.Is(err, pg.ErrStalePrimary)
	if f.onlyStale.Store(stale); stale {
		f.look.Send()
	}
}

// Session is a relay's connection to its source: a replication stream, or a polling one.
type Session interface {
	History() slot.History
	Done() <-chan struct{}
	EndFor(error)
}

// Streams records the server of a session until the session ends.
func (f *Follower) Streams(at *pgx.ConnConfig, s Session) {
	h := s.History()
	f.Hosts.Streamed(h.SystemID, h.Timeline)
	f.stream.Store(&s)
	f.foundStale(nil)
	if h.Timeline > 1 {
		f.look.Send() // an old primary may be there
	}
	go func() {
		<-s.Done()
		f.Hosts.Ended(at)
	}()
}

// written is a primary's WAL position and when it was read.
type written struct {
	upTo pglogrepl.LSN
	read time.Time
}

// lookAtPrimary reads the primary's WAL position while the session is on a standby, which cannot tell its own lag.
func (f *Follower) lookAtPrimary(ctx context.Context) {
	primary := f.Hosts.Writable()
	if primary == f.Hosts.Config() {
		return
	}
	f.Store.Move(primary) // it may be a new one
	now := time.Now()
	if at, err := f.Store.WrittenUpTo(ctx); err == nil {
		f.primary.Store(&written{at, now})
	}
}

// PrimaryWas implements slot.MonitorOptions.Primary.
func (f *Follower) PrimaryWas() (pglogrepl.LSN, time.Time) {
	if p := f.primary.Load(); p != nil {
		return p.upTo, p.read
	}
	return 0, time.Time{}
}

// Timeline returns the timeline of the session's server, or zero if it is unknown.
func (f *Follower) Timeline() int32 {
	if here := f.Hosts.Here(); here != nil {
		return here.Timeline
	}
	return 0
}
