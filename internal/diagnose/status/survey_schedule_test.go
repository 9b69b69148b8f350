package status

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
)

func TestSurveySchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var runs atomic.Int32
		var faulty, down, standby atomic.Bool
		request := job.NewSignal()
		survey := scheduleSurvey(request, func(context.Context) ([]health.Finding, error) {
			switch runs.Add(1); {
			case down.Load():
				return nil, context.DeadlineExceeded
			case faulty.Load():
				return []health.Finding{{Code: health.RoutingChanged}}, nil
			}
			return nil, nil
		})
		s := job.Runner{Jobs: []job.Job{survey}, InOutage: down.Load, Log: zap.NewNop(), Role: func() job.Role {
			if standby.Load() {
				return job.Standby
			}
			return job.Active
		}}
		go func() {
			_ = s.Run(t.Context(), t.Context(), func(_, hard context.Context) error { <-hard.Done(); return nil })
		}()
		after := func(what string, d time.Duration, wantRuns int32, wantFindings int) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			if n := runs.Swap(0); n != wantRuns || len(s.Findings()) != wantFindings {
				t.Fatalf("%s: %d surveys and %d findings, want %d and %d", what, n, len(s.Findings()), wantRuns, wantFindings)
			}
		}
		after("start", surveyDelay, 1, 0)
		faulty.Store(true)
		after("an hour", surveyInterval, 1, 1)
		down.Store(true)
		after("no answer", resurveyInterval, 1, 1)
		down.Store(false)
		faulty.Store(false)
		after("fixed", resurveyInterval, 1, 0)
		faulty.Store(true)
		request.Send()
		after("requested", surveyDelay+time.Second, 1, 1)
		standby.Store(true)
		after("standby", 2*surveyInterval, 0, 0)
		standby.Store(false)
		after("takeover", surveyDelay-time.Second, 0, 0)
		after("settled", time.Second, 1, 1)
	})
}
