package job

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/relay/health"
)

// rig is a Runner in virtual time, beside a relay that takes a minute to drain.
type rig struct {
	Runner
	t                *testing.T
	role, turns      atomic.Int32
	outage, draining atomic.Bool
	endIntake        context.CancelCauseFunc
	ended            chan error
}

func (r *rig) start(jobs ...Job) {
	r.Runner = Runner{Jobs: jobs, Role: func() Role { return Role(r.role.Load()) }, InOutage: r.outage.Load, Log: zap.NewNop()}
	r.become(Active)
	intake, end := context.WithCancelCause(r.t.Context())
	r.endIntake, r.ended = end, make(chan error, 1)
	go func() {
		r.ended <- r.Run(intake, r.t.Context(), func(intake, hard context.Context) error {
			<-intake.Done()
			r.draining.Store(true)
			return cmp.Or(retry.Wait(hard, time.Minute), context.Cause(intake))
		})
	}()
}

func (r *rig) become(role Role) { r.role.Store(int32(role)) }

// counted returns a job that runs each second, counts its turns, and finds dsn_changed unless do fails.
func (r *rig) counted(when Role, do func(context.Context) error) Job {
	return Job{Name: "counted", When: when, Every: time.Second, Run: func(ctx context.Context, _ *Turn) ([]health.Finding, error) {
		r.turns.Add(1)
		return []health.Finding{{Code: health.DSNChanged}}, do(ctx)
	}}
}

// expect lets d pass, and checks the turns in that time and the findings at its end.
func (r *rig) expect(d time.Duration, turns int32, codes ...health.Code) {
	r.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	var got []health.Code
	for _, f := range r.Findings() {
		got = append(got, f.Code)
	}
	if n := r.turns.Swap(0); n != turns || !slices.Equal(got, codes) {
		r.t.Errorf("%d turns and the findings %v, want %d and %v", n, got, turns, codes)
	}
}

func succeed(context.Context) error { return nil }

func hang(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// slowToStop returns a job whose turn ends d after it is cancelled.
func slowToStop(d time.Duration) Job {
	return Job{Name: "slow", When: Always, Every: time.Second, Run: func(ctx context.Context, _ *Turn) ([]health.Finding, error) {
		defer time.Sleep(d)
		return nil, hang(ctx)
	}}
}

func TestRunner(t *testing.T) {
	const s = time.Second
	found, failed := health.DSNChanged, health.JobFailed
	for name, test := range map[string]func(*rig){
		"a job of the active relay": func(r *rig) {
			r.start(r.counted(Active, succeed))
			r.expect(3*s, 3, found)
			r.become(Detached)
			r.expect(3*s, 0, found)
			r.become(Standby)
			r.expect(0, 0)
			r.expect(3*s, 0)
			r.become(Active)
			r.expect(0, 0)
			r.expect(s, 1, found)
		},
		"a job of a standby": func(r *rig) {
			r.start(r.counted(Standby, succeed))
			r.expect(3*s, 0)
			r.become(Standby)
			r.expect(3*s, 3, found)
			r.become(Detached)
			r.expect(3*s, 0)
		},
		"waking, beside a job that hangs": func(r *rig) {
			j := r.counted(Always, succeed)
			j.Wake = NewSignal()
			r.start(slowToStop(0), j)
			r.expect(3*s, 3, found)
			j.Wake.Send()
			r.expect(0, 1, found)
		},
		"deadlines": func(r *rig) {
			j := r.counted(Active, hang)
			j.Timeout = time.Minute
			r.start(j)
			r.expect(3*time.Minute, 3)
			r.expect(4*s, 0, failed)
		},
		"repeated failure": func(r *rig) {
			var broken atomic.Bool
			r.start(r.counted(Always, func(context.Context) error {
				if broken.Load() {
					return checkpoint.ErrNoStore
				}
				return nil
			}))
			r.expect(s, 1, found)
			broken.Store(true)
			r.expect(63*s, 6, found)
			r.expect(s, 1, found, failed)
			r.outage.Store(true)
			r.expect(10*maxPause, 10, found)
			r.outage.Store(false)
			r.expect(3*maxPause, 3, found, failed)
			broken.Store(false)
			r.become(Standby) // a new role ends the pause
			r.expect(3*s, 3, found)
		},
		"an optional privilege": func(r *rig) {
			j := r.counted(Active, func(context.Context) error { return checkpoint.ErrNoStore })
			j.Optional = true
			r.start(j)
			r.expect(time.Hour, 12)
		},
		"no write after intake ends": func(r *rig) {
			r.start(slowToStop(stopTimeout/2), r.counted(Always, succeed))
			r.expect(s, 1, found)
			cause := errors.New("signal")
			r.endIntake(cause)
			for _, want := range []bool{false, true} {
				if r.expect(stopTimeout/4, 0, found); r.draining.Load() != want {
					r.t.Errorf("want the relay to drain: %t", want)
				}
			}
			if err := <-r.ended; !errors.Is(err, cause) {
				r.t.Errorf("ended with %v", err)
			}
			r.expect(0, 0, found)
		},
		"the drain, beside a job that does not stop": func(r *rig) {
			j := r.counted(Always, succeed)
			j.DuringDrain = true
			r.start(slowToStop(time.Hour), j)
			r.expect(s, 1, found)
			r.endIntake(nil)
			r.expect(time.Hour, 60, found)
		},
	} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(&rig{t: t}) }) })
	}
}
