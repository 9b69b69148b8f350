package wire

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/health"
)

func TestSurveySchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s surveyor
		var runs atomic.Int32
		var faulty, down, standby atomic.Bool
		go s.run(t.Context(), zap.NewNop(), func() relay.Snapshot {
			if standby.Load() {
				return relay.Snapshot{State: relay.WaitingForSlot}
			}
			return relay.Snapshot{State: relay.Streaming, SlotStreaming: true}
		}, func(context.Context) ([]health.Finding, bool) {
			if runs.Add(1); faulty.Load() && !down.Load() {
				return []health.Finding{{Code: health.RoutingChanged}}, true
			}
			return nil, !down.Load()
		})
		after := func(what string, d time.Duration, wantRuns int32, wantFindings int) {
			t.Helper()
			time.Sleep(d)
			synctest.Wait()
			if n := runs.Swap(0); n != wantRuns || len(s.findings()) != wantFindings {
				t.Fatalf("%s: %d surveys and %d findings, want %d and %d", what, n, len(s.findings()), wantRuns, wantFindings)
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
		s.request()
		after("requested", surveyDelay+time.Second, 1, 1)
		standby.Store(true)
		after("standby", 2*surveyInterval, 0, 0)
	})
}
