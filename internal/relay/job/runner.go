package job

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/relay/health"
)

// stopTimeout is how long the relay's drain waits for cancelled jobs to return.
const stopTimeout = 500 * time.Millisecond

// Runner runs the jobs of one relay. Fill the exported fields.
type Runner struct {
	Jobs []Job
	Role func() Role
	// InOutage reports whether the relay itself reports a fault that explains a job's failure.
	InOutage func() bool
	Log      *zap.Logger

	board board
}

// Run runs the jobs as long as relay runs, and returns its error. The end of intake reaches the jobs first.
func (r *Runner) Run(intake, hard context.Context, relay func(intake, hard context.Context) error) error {
	var early, late sync.WaitGroup
	defer late.Wait()
	lateCtx, stopLate := context.WithCancel(hard)
	defer stopLate()
	earlyCtx, stopEarly := context.WithCancel(intake)
	defer stopEarly()
	context.AfterFunc(lateCtx, stopEarly)
	for i := range r.Jobs {
		if j := &r.Jobs[i]; j.DuringDrain {
			late.Go(func() { r.schedule(lateCtx, j) })
		} else {
			early.Go(func() { r.schedule(earlyCtx, j) })
		}
	}
	stopped := make(chan struct{})
	late.Go(func() {
		early.Wait()
		close(stopped)
	})

	relayIntake, drain := context.WithCancelCause(context.WithoutCancel(intake))
	defer drain(nil)
	defer context.AfterFunc(intake, func() {
		select {
		case <-stopped:
		case <-time.After(stopTimeout):
		}
		drain(context.Cause(intake))
	})()
	return relay(relayIntake, hard)
}

// Findings returns the findings of the jobs that apply to the instance's role. It is safe for concurrent use.
func (r *Runner) Findings() (found []health.Finding) {
	role := r.Role()
	for i := range r.Jobs {
		if j := &r.Jobs[i]; j.appliesTo(role) {
			found = append(found, r.board.read(j.Name)...)
		}
	}
	return found
}

// state is what a job's goroutine remembers between turns.
type state struct {
	role     Role
	first    bool
	due      time.Time
	found    []health.Finding // of the last successful turn
	failures failures
}

// schedule gives a job its turns until ctx ends. It checks the role at least once in each Every.
func (r *Runner) schedule(ctx context.Context, j *Job) {
	defer j.Conn.Close(ctx)
	s := state{due: time.Now().Add(max(j.Every, j.Delay))}
	for {
		select {
		case <-ctx.Done():
		case <-time.After(min(time.Until(s.due), j.Every, j.Conn.untilPing())):
		case <-j.Wake:
			if time.Until(s.due) > j.Delay {
				s.due = time.Now().Add(j.Delay)
			}
		}
		if ctx.Err() != nil {
			return
		}
		if role := r.Role(); role != s.role {
			s.role, s.first = role, true
			if s.failures.count > 0 { // the cause may have gone with the session
				s.due = time.Now().Add(j.Delay)
			}
		}
		switch {
		case !j.appliesTo(s.role):
			s = state{due: time.Now().Add(max(j.Every, j.Delay))}
			r.board.post(j.Name, nil)
			j.Conn.Close(ctx)
		case time.Now().Before(s.due):
		case j.When&s.role == 0:
			s.due = time.Now().Add(j.Every)
		default:
			r.takeTurn(ctx, j, &s)
		}
		j.Conn.maintain(ctx, s.due)
	}
}

// takeTurn runs a job once, posts its findings, and sets the time of its next turn.
func (r *Runner) takeTurn(ctx context.Context, j *Job, s *state) {
	limited := ctx
	if j.Timeout > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, j.Timeout)
		defer cancel()
	}
	turn := Turn{Role: s.role, First: s.first}
	s.first, s.due = false, time.Now().Add(j.Every)
	found, err := j.Run(limited, &turn)
	if ctx.Err() != nil {
		return
	}
	if turn.Next > 0 {
		s.due = time.Now().Add(turn.Next)
	}
	if err == nil {
		s.found, s.failures = found, failures{}
	} else if pause := r.recordFailure(j, &s.failures, err); pause > time.Until(s.due) {
		s.due = time.Now().Add(pause)
	}
	for _, f := range r.board.post(j.Name, slices.Concat(s.found, s.failures.findings(j))) {
		r.Log.Warn("a periodic check has a finding", zap.Stringer("code", f.Code), zap.String("cause", f.Cause), zap.String("detail", f.Text),
			zap.Stringer("hint", cmp.Or(f.Hint, f.Next)))
	}
}
