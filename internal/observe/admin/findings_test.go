package admin

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestEveryCodeReachesEveryReader checks that a finding needs nothing but its row in the table of codes.
func TestEveryCodeReachesEveryReader(t *testing.T) {
	t.Parallel()
	for _, code := range health.Codes() {
		s := setup(t, health.Snapshot{State: health.Streaming, Ready: true, SlotName: "orders", Findings: []health.Finding{reported(code, health.RelayOnly, "text", problem.Do("hint"))}}, nil)
		if _, body := ask(s, "/metrics", here); !strings.Contains(body, `walpost_finding{code="`+code.String()+`",severity="`+string(code.Kind().Alert)+`",slot=`) {
			t.Errorf("/metrics lacks %s", code)
		}
		var ready readiness
		_, body := ask(s, "/readyz", here)
		must.OK(t, json.Unmarshal([]byte(body), &ready))
		var status Status
		_, body = ask(s, "/status.json", here)
		must.OK(t, json.Unmarshal([]byte(body), &status))
		if shown := status.Faults(); !slices.Equal(ready.Others, []health.Code{code}) || len(shown) != 1 || shown[0].Code != code || shown[0].Hint.String() != "hint" {
			t.Errorf("%s: /readyz has %v, and status %v", code, ready.Others, shown)
		}
	}
}

func TestFindingsFollowFromTheSnapshot(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		snapshot health.Snapshot
		want     []health.Code
	}{
		"healthy":  {health.Snapshot{State: health.Streaming, Ready: true, SlotStreaming: true}, nil},
		"standby":  {health.Snapshot{State: health.WaitingForSlot, Reason: health.SlotInUse}, nil},
		"stranger": {health.Snapshot{State: health.WaitingForSlot, Reason: health.AnotherProgram}, []health.Code{health.AnotherProgram}},
		"starting": {health.Snapshot{State: health.Starting}, []health.Code{health.RelayStarting}},
		"stalled":  {health.Snapshot{State: health.Holding, Reason: health.KafkaRefuses}, []health.Code{health.KafkaRefuses}},
		"lagging":  {health.Snapshot{State: health.CatchingUp, SlotStreaming: true, Age: time.Hour, AgeKnown: true}, []health.Code{health.Lagging}},
		"gap":      {health.Snapshot{State: health.Streaming, Reason: health.Gap, Gaps: []checkpoint.Gap{{ID: 1}}}, []health.Code{health.Gap}},
		"surveyed": {health.Snapshot{State: health.Streaming, Findings: []health.Finding{reported(health.RoutingChanged, health.Surveyed, "", nil)}}, []health.Code{health.RoutingChanged}},
	} {
		if got := new(diagnose.StatusFrom(test.snapshot, nil)).Codes(); !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}

func TestNextStepReachesStatusAndAHintWithoutStepsStaysWhole(t *testing.T) {
	t.Parallel()
	hint := problem.Do("run %q", walpost.Init).Or("Or wait")
	sent := diagnose.StatusFrom(health.Snapshot{State: health.Holding, Reason: health.Publication, Hint: hint}, nil)
	if next := sent.Unready().Next; next.String() != hint.Next().String() {
		t.Errorf("the next step is %q", next)
	}
	sent.HintSteps = nil
	if next := sent.Unready().Next; next.String() != hint.String() {
		t.Errorf("a hint without steps was cut to %q", next)
	}
}

func reported(code health.Code, origin health.Origin, text string, hint *problem.Remedy) health.Finding {
	f := health.NewFinding(code, text, hint)
	f.Origin = origin
	return f
}
