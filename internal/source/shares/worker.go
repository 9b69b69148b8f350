package shares

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/health"
)

// With several shares, an instance runs one whole relay for each share that is its turn. Such a relay is like any other one: it waits
// for the lease of its cursor, fences its predecessor off, and goes on from its checkpoint. So a worker only decides which relays run
// here. When two workers decide differently, the lease still lets one of them publish.

const (
	// attendInterval is how often a worker says that it is there, and looks at the others.
	attendInterval = time.Second
	// A share that has had no lease for orphanAfter is taken by any worker: the one whose turn it is may have wrong settings. After
	// keptFor, that one gets another chance.
	orphanAfter = 5 * time.Second
	keptFor     = time.Minute
	// troubleAfter is how long a relay may be unready before its worker tells why. Each one is unready when it starts.
	troubleAfter = 5 * time.Second
)

// Worker runs the relays of an instance with several shares.
type Worker struct {
	opt      Options
	at       *pgx.ConnConfig
	instance string
	host     string
	started  time.Time
	names    []string
	shares   []*share
	begun    atomic.Bool // the first relays were started, if any are wanted
	// excluded says why this instance takes no share; nil: it takes them.
	excluded atomic.Pointer[checkpoint.Trouble]

	conn     *pgx.Conn // nil: there is none
	attended time.Time // when the server has answered last
	alone    time.Time // since when each answer was without a rival; zero: the last one was not
	warned   bool
}

// share is one of them, whether its relay runs here or not.
type share struct {
	name    string
	relay   atomic.Pointer[relay.Relay] // nil: none runs
	leaving atomic.Bool                 // the relay ends, so that another instance gets the share

	// Of the worker's goroutine:
	stop   context.CancelCauseFunc
	wanted bool
	free   time.Time // since when no instance has the lease; zero: one has
	kept   time.Time // until then it is wanted, though it is another worker's turn
	fine   time.Time // when its relay had no trouble last
}

// Options configure a Worker.
type Options struct {
	Config *config.Config
	Log    *zap.Logger
	// NewRelay builds the relay of a share, and the function that runs it once.
	NewRelay func(share string) (r *relay.Relay, run func(intake, hard context.Context) error, err error)
}

// ErrStopped is the cause with which intake ends: after a signal, or when a worker stops the relay of a share.
var ErrStopped = errors.New("shutdown requested")

// NewWorker returns a worker, and for each share the function that takes its snapshot. It connects to nothing.
func NewWorker(opt Options, at *pgx.ConnConfig, instance string, names []string) (*Worker, map[string]func() health.Snapshot) {
	w := &Worker{opt: opt, at: at, instance: instance, started: time.Now(), names: names}
	w.host, _ = os.Hostname() // it is only shown
	snapshots := make(map[string]func() health.Snapshot)
	for _, name := range names {
		s := &share{name: name}
		w.shares = append(w.shares, s)
		snapshots[name] = func() health.Snapshot { return w.snapshotOf(s) }
	}
	return w, snapshots
}

// Run starts and stops relays until intake ends, or until one of them ends by itself. Then it waits for all, and gives the first error.
func (w *Worker) Run(intake, hard context.Context) (err error) {
	intake, stopAll := context.WithCancelCause(intake)
	defer stopAll(nil)
	type end struct {
		share *share
		err   error
	}
	ends, running := make(chan end, len(w.shares)), 0
	ended := func(e end) {
		running--
		e.share.relay.Store(nil)
		// What a relay that leaves has not delivered is the work of the next one.
		if left := e.share.leaving.Swap(false); left && (e.err == nil || errors.Is(e.err, relay.ErrDrainIncomplete) || relay.IsFenced(e.err)) {
			return
		}
		if errors.Is(e.err, relay.ErrReplaced) { // the share gets a new relay if it is still wanted
			w.opt.Log.Warn("left a polling share to another instance", zap.String("share", e.share.name), zap.Error(e.err))
			return
		}
		err = cmp.Or(err, e.err)
		stopAll(ErrStopped)
	}
	tick := time.NewTicker(attendInterval)
	defer tick.Stop()
	for intake.Err() == nil {
		w.attend(intake)
		for _, s := range w.shares {
			switch runs := s.relay.Load() != nil; {
			case intake.Err() != nil:
			case s.wanted && !runs:
				made, run, failed := w.opt.NewRelay(s.name)
				if failed != nil {
					err = failed
					stopAll(ErrStopped)
					break
				}
				w.opt.Log.Info("acquiring a polling share", zap.String("share", s.name))
				own, stop := context.WithCancelCause(intake)
				s.stop, running = stop, running+1
				s.relay.Store(made)
				go func() {
					defer stop(nil)
					ends <- end{s, run(own, hard)}
				}()
			case !s.wanted && runs && !s.leaving.Swap(true):
				w.opt.Log.Info("handing a polling share over to another instance", zap.String("share", s.name))
				s.stop(ErrStopped)
			}
		}
		w.begun.Store(true)
		select {
		case e := <-ends:
			ended(e)
		case <-tick.C:
		case <-intake.Done():
		}
	}
	w.depart(hard)
	for running > 0 {
		ended(<-ends)
	}
	return err
}

// attend finds out which shares are wanted. A worker that knows nothing of the others wants all: their relays wait for
// the leases, and say what is wrong with the server.
func (w *Worker) attend(ctx context.Context) {
	workers, err := w.ask(ctx)
	now := time.Now()
	w.admit(now, workers.Rival, err == nil)
	switch {
	case w.excluded.Load() != nil:
		for _, s := range w.shares {
			s.wanted, s.free, s.kept = false, time.Time{}, time.Time{}
		}
	case err == nil:
		w.attended, w.warned = now, false
		for i, s := range w.shares {
			s.decide(now, i%workers.Count == workers.Place, workers.Owners[i], w.instance)
		}
	case ctx.Err() == nil && now.Sub(w.attended) > checkpoint.WorkerSilence:
		for _, s := range w.shares {
			s.wanted, s.free = true, time.Time{}
		}
		if !w.warned {
			hint := problem.Do("no action is needed for this warning: the relay of each share reports its own errors")
			switch pg.SQLState(err) {
			case pgerrcode.InsufficientPrivilege:
				hint = problem.SQL(checkpoint.GrantWorkers(pg.QuoteIdent(w.at.User)))
			case pgerrcode.UndefinedTable, pgerrcode.InvalidSchemaName:
				hint = problem.Do("run %q to create walpost.poll_worker", walpost.Init)
			case pgerrcode.UndefinedColumn:
				hint = problem.Do("columns are missing: drop table walpost.poll_worker, run %q, and grant the privileges on it again", walpost.Init)
			}
			w.opt.Log.Warn("cannot list the other instances; this instance takes every free share", zap.Error(pg.Describe(err)), zap.Stringer("hint", hint))
		}
		w.warned = true
	}
}

// admit excludes this instance while a rival publishes. A share that moved between the two would have the events of one aggregate in two
// topics, and in no order. The rival counts as gone after some time of answers without it: after an outage, it may just be slower.
func (w *Worker) admit(now time.Time, rival checkpoint.Worker, answered bool) {
	switch {
	case !answered:
		w.alone = time.Time{}
	case rival.Instance != "":
		w.alone = time.Time{}
		why := &checkpoint.Trouble{
			Reason: health.OtherTemplate.String(),
			Detail: fmt.Sprintf("this instance has the topic template %s, but %s publishes with %s", w.opt.Config.Routing(), rival.Name(), rival.Topic),
			Hint: "correct this instance's topic setting and restart it. To change the template instead, " +
				"stop all instances that use the old one; this instance then takes over",
		}
		if w.excluded.Swap(why) == nil {
			w.opt.Log.Error("this instance takes no polling shares: its topic template differs", zap.String("error", why.Detail), zap.String("hint", why.Hint))
		}
	case w.alone.IsZero():
		w.alone = now
	case now.Sub(w.alone) >= checkpoint.WorkerSilence && w.excluded.Swap(nil) != nil:
		w.opt.Log.Warn("all instances with another topic template have stopped; this instance now takes shares", zap.String("topic", w.opt.Config.Routing()))
	}
}

// troubles are what status cannot see on another machine. A gap is in the database.
func (w *Worker) troubles(now time.Time) map[string]checkpoint.Trouble {
	all := make(map[string]checkpoint.Trouble)
	for _, s := range w.shares {
		is := w.snapshotOf(s)
		switch found := diagnose.StateOf(&is, nil).Faults(); {
		case is.Ready && len(found) > 0:
			s.fine = now
			all[s.name] = checkpoint.Trouble{Reason: found[0].Code.String(), Detail: found[0].Text, Hint: found[0].Hint.String(), HintSteps: found[0].Hint.Export()}
		case s.fine.IsZero(), s.relay.Load() == nil, is.Ready, is.State == health.WaitingForSlot, is.Reason == health.Code{}, is.Reason == health.Gap:
			s.fine = now
		case now.Sub(s.fine) >= troubleAfter:
			all[s.name] = checkpoint.Trouble{Reason: is.Reason.String(), Detail: cmp.Or(is.Detail, is.Reason.String()), Hint: is.Hint.String(), HintSteps: is.Hint.Export()}
		}
	}
	return all
}

// decide says whether the share is wanted. turn says that it is this worker's turn, and owner is who has the lease.
func (s *share) decide(now time.Time, turn bool, owner, instance string) {
	switch {
	case owner == instance:
		s.free = time.Time{}
	case owner != "":
		s.free, s.kept = time.Time{}, time.Time{}
	case s.free.IsZero():
		s.free = now
	case !turn && now.Sub(s.free) >= orphanAfter:
		s.kept = now.Add(keptFor)
	}
	s.wanted = turn || now.Before(s.kept)
}

func (w *Worker) ask(ctx context.Context) (workers checkpoint.Workers, err error) {
	if w.conn == nil {
		name := "walpost/" + w.opt.Config.Postgres.Slot + "/worker"
		if w.conn, err = pg.Connect(ctx, pg.Newest(ctx, w.at, "", name), name); err != nil {
			return workers, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, checkpoint.WorkerSilence)
	defer cancel()
	we := checkpoint.Worker{Instance: w.instance, Host: w.host, Topic: w.opt.Config.Routing(), Excluded: w.excluded.Load() != nil, Troubles: w.troubles(time.Now())}
	if workers, err = checkpoint.Attend(ctx, w.conn, w.names, we); err != nil {
		_ = w.conn.Close(ctx)
		w.conn = nil
	}
	return workers, err
}

// depart lets the others take over at once. Where that fails, they notice a few seconds later.
func (w *Worker) depart(ctx context.Context) {
	if w.conn == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = checkpoint.Depart(ctx, w.conn, w.names, w.instance)
	_ = w.conn.Close(ctx)
}

// snapshotOf tells of a share. Where it is the turn of another instance, this one is a standby.
func (w *Worker) snapshotOf(s *share) health.Snapshot {
	if r := s.relay.Load(); r != nil {
		return r.Snapshot()
	}
	idle := health.Snapshot{At: time.Now(), StartedAt: w.started, Since: w.started, Instance: w.instance, SlotName: s.name, State: health.Starting}
	if why := w.excluded.Load(); why != nil {
		idle.State, idle.Reason, idle.Detail, idle.Hint = health.Holding, health.ParseCode(why.Reason), why.Detail, problem.Plain(why.Hint)
	} else if w.begun.Load() {
		idle.State, idle.Reason, idle.StandbyReady = health.WaitingForSlot, health.SlotInUse, true
		idle.Detail, idle.Hint = "the share is assigned to another instance", problem.Do("no action is needed: this instance takes over when the other one stops")
	}
	return idle
}

// Snapshot is that of the share that is worst off, among those that this instance has to publish.
func (w *Worker) Snapshot() health.Snapshot {
	worst, rank := w.snapshotOf(&share{name: w.opt.Config.Postgres.Slot}), 0
	for _, s := range w.shares {
		r := s.relay.Load()
		if r == nil || s.leaving.Load() {
			continue
		}
		if now := r.Snapshot(); weight(now) > rank {
			worst, rank = now, weight(now)
		}
	}
	return worst
}

// weight says which share speaks for the instance. One that another instance still publishes weighs least: it is no fault of this one.
func weight(s health.Snapshot) int {
	switch {
	case !s.StandbyReady:
		return 4
	case s.Ready:
		return 2
	case s.State != health.WaitingForSlot: // the share publishes, and has a gap
		return 3
	}
	return 1
}

// Live returns the first error of the relays' liveness checks.
func (w *Worker) Live() (err error) {
	for _, s := range w.shares {
		if r := s.relay.Load(); r != nil {
			err = cmp.Or(err, r.Live())
		}
	}
	return err
}
