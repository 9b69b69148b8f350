package wire

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// locate finds the server for the next session. Everything that belongs to the
// relay follows it there.
func (w *wiring) locate(ctx context.Context) error {
	before := w.hosts.Config()
	err := w.hosts.Locate(ctx)
	if two := errors.Is(err, pg.ErrTwoPrimaries); !w.undecided.Swap(two) && two {
		w.lookNow()
	}
	if err == nil {
		if err = w.diverged(ctx); err != nil {
			w.hosts.Ended(w.hosts.Config())
		}
	}
	if err != nil {
		w.foundStale(err)
		return err
	}
	w.store.ReadsStandby(w.hosts.Writable() != w.hosts.Config())
	if now := w.hosts.Config(); now != before {
		w.store.Move(w.hosts.Writable())
		if w.slotMonitor != nil {
			w.slotMonitor.Move(now)
		}
	}
	w.migrate(ctx, migrationUnchecked)
	return nil
}

// divergedTimeout bounds the look at both servers.
const divergedTimeout = 5 * time.Second

// diverged says that the session's standby has WAL that the primary lacks. Its positions mean nothing there, so the relay neither reads
// it nor writes the checkpoint. Where a server does not answer, nothing is known.
func (w *wiring) diverged(ctx context.Context) error {
	standby, primary := w.hosts.Config(), w.hosts.Writable()
	if primary == standby {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, divergedTimeout)
	defer cancel()
	from, is, err := slot.Diverged(ctx, primary, standby, w.name)
	if err != nil || !is || from == 0 { // without a common timeline, the primary may be an old one
		return nil
	}
	return &pg.Error{
		Err: pg.ErrDiverged,
		Text: fmt.Sprintf("the standby at %s, which has the slot, has WAL behind %s that the primary lacks: the primary was restored, or promoted without it. Its events do not arrive",
			w.hosts.Here().Address, from),
		HintText: `if this does not pass, make the standby anew from the primary, with primary_conninfo leading there; then "walpost recover" publishes what is missing. ` +
			"If another server was only promoted for a test, stop that one",
	}
}

// failed ends a session that did not come to stream. One that waits for a slot that
// is in use goes on.
func (w *wiring) failed(at *pgx.ConnConfig, err error) {
	w.foundStale(err)
	if err != nil && !errors.Is(err, slot.ErrInUse) {
		w.hosts.Ended(at)
	}
}

// foundStale takes the outcome of an attempt at a session. After each one that has found only an old primary, watch looks at it.
func (w *wiring) foundStale(err error) {
	stale := errors.Is(err, pg.ErrStalePrimary)
	if w.onlyStale.Store(stale); stale {
		w.lookNow()
	}
}

// session reads from a server.
type session interface {
	History() slot.History
	Done() <-chan struct{}
	EndFor(error)
}

// streams notes where a session streams from, until it ends.
func (w *wiring) streams(at *pgx.ConnConfig, s session) {
	h := s.History()
	w.hosts.Streamed(h.SystemID, h.Timeline)
	w.stream.Store(&s)
	w.foundStale(nil)
	if h.Timeline > 1 {
		w.lookNow() // an old primary may be there
	}
	go func() {
		<-s.Done()
		w.hosts.Ended(at)
	}()
}

// watch looks at every interval, and when lookNow is called, whether the DSN still leads to the server of the
// session, until ctx ends. The next session finds the one it leads to.
func (w *wiring) watch(ctx context.Context) {
	every := w.opt.Config.Postgres.PollInterval
	if w.opt.Config.Source == config.SourcePoll {
		every *= 3 // each look makes some transactions, and a relay with nothing to do is to make few
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-w.look:
		}
		w.migrate(ctx, migrationFailed)
		w.compareRivals(ctx)
		w.lookAtStale(ctx)
		at := w.hosts.Config()
		known := w.commitsElsewhere() != nil
		err := w.hosts.Newer(ctx)
		if err == nil {
			w.compareOldPrimaries(ctx)
		}
		if two, ok := errors.AsType[*pg.Error](w.commitsElsewhere()); ok && !known {
			w.opt.Log.Error("events of another primary are not published", zap.Error(two), zap.String("hint", two.HintText))
		}
		if err == nil {
			err = w.diverged(ctx)
		}
		if !errors.Is(err, pg.ErrDiverged) {
			w.lookAtPrimary(ctx)
		}
		if err == nil || ctx.Err() != nil || at != w.hosts.Config() {
			continue
		}
		w.opt.Log.Warn("the stream is ended and begun anew where the DSN leads", zap.Error(err))
		w.hosts.Ended(at)
		s := w.stream.Load()
		if s != nil {
			(*s).EndFor(err)
		}
		if s == nil || ended(s) {
			// Rows of a table are being published. Those in flight may wait for the
			// checkpoint, which was kept on the old server.
			if err := w.locate(ctx); err != nil {
				w.opt.Log.Warn("the checkpoint stays where it was", zap.Error(err))
			}
		}
	}
}

// lookNow makes watch look before its next interval.
func (w *wiring) lookNow() {
	select {
	case w.look <- struct{}{}:
	default:
	}
}

// written is how far a primary was.
type written struct {
	upTo pglogrepl.LSN
	read time.Time
}

// lookAtPrimary asks it how far it is, where the session is on a standby: that one cannot tell what
// it lacks.
func (w *wiring) lookAtPrimary(ctx context.Context) {
	primary := w.hosts.Writable()
	if primary == w.hosts.Config() {
		return
	}
	w.store.Move(primary) // it may be a new one
	now := time.Now()
	if at, err := w.store.WrittenUpTo(ctx); err == nil {
		w.primary.Store(&written{at, now})
	}
}

// openSnapshot is slot.OpenSnapshot on the server of the session.
func (w *wiring) openSnapshot(ctx context.Context, opt slot.SnapshotOptions) (*slot.Snapshot, error) {
	defer w.tellRunning(ctx)()
	if primary := w.hosts.Writable(); primary != w.hosts.Config() {
		opt.Primary = primary
	}
	opt.GaveWay = func(pid string) {
		w.opt.Log.Warn("the relay has stopped reading the tables: a migration waited for its lock, and the application's inserts waited behind that",
			zap.String("migration_pid", pid), zap.String("hint", "nothing: the relay reads them again, and does not repeat what Kafka has"))
	}
	return slot.OpenSnapshot(ctx, opt)
}

// tellRunning runs slot.LogRunning where a standby decodes, until the function that it returns is called.
func (w *wiring) tellRunning(ctx context.Context) (stop func()) {
	if w.hosts.Writable() == w.hosts.Config() {
		return func() {}
	}
	ctx, stop = context.WithCancel(ctx)
	go func() {
		conn, err := pg.Connect(ctx, w.hosts.Writable(), w.name)
		if err != nil {
			return
		}
		defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
		slot.LogRunning(ctx, conn, ctx.Done())
	}()
	return stop
}

// primaryWas implements slot.MonitorOptions.Primary.
func (w *wiring) primaryWas() (pglogrepl.LSN, time.Time) {
	if p := w.primary.Load(); p != nil {
		return p.upTo, p.read
	}
	return 0, time.Time{}
}

func ended(s *session) bool {
	select {
	case <-(*s).Done():
		return true
	default:
		return false
	}
}
