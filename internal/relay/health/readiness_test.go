package health

import (
	"errors"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// TestStandbyProbeWithGap: a gap always fails /readyz, but /readyz?standby=ok only if a rollout must stop.
func TestStandbyProbeWithGap(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change func(*Process)
		want   bool
	}{
		"stored":              {func(*Process) {}, true},
		"during its backfill": {func(p *Process) { p.Streaming, p.Initial = false, true }, true},
		"only in memory":      {func(p *Process) { p.Gaps[1].ID = 0 }, false},
		"another Kafka":       {func(p *Process) { p.Gaps[1].Reason = checkpoint.AnotherKafka }, false},
		"stalled":             {func(p *Process) { p.Poisoned = true }, false},
		"draining":            {func(p *Process) { p.State = Draining }, false},
		"broken publication":  {func(p *Process) { p.PublicationBroken = true }, false},
		"unreadable gaps":     {func(p *Process) { p.Unread = errors.New("denied") }, false},
		"synchronous standby": {func(p *Process) { p.Slot = &slot.Info{SyncStandby: true} }, false},
	} {
		now := time.Now()
		p := Process{
			Now: now, Readiness: Readiness{State: Streaming, Since: now}, Streaming: true,
			Sink: &sink.Status{LastContact: now}, HintOf: RemedyOf,
			Gaps: []checkpoint.Gap{{ID: 1, Reason: checkpoint.SlotLost}, {ID: 2, Reason: checkpoint.SlotMoved}},
		}
		tt.change(&p)
		if got := p.Judge(); got.Ready || got.StandbyReady != tt.want || tt.want && got.Reason != Gap {
			t.Errorf("%s: %+v, want StandbyReady %t and not Ready", name, got, tt.want)
		}
	}
}
