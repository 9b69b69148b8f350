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
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestEveryCodeReachesEveryReader checks that a finding needs nothing but its row in the table of codes.
func TestEveryCodeReachesEveryReader(t *testing.T) {
	t.Parallel()
	for _, code := range health.Codes() {
		s := setup(t, relay.Snapshot{State: relay.Streaming, Ready: true, SlotName: "orders", Findings: []health.Finding{health.Received(code, health.RelayOnly, "text", problem.Do("hint"))}}, nil)
		if _, body := ask(s, "/metrics", here); !strings.Contains(body, `walpost_finding{code="`+code.String()+`",severity="`+string(code.Kind().Alert)+`",slot=`) {
			t.Errorf("/metrics lacks %s", code)
		}
		var ready readiness
		_, body := ask(s, "/readyz", here)
		must.OK(t, json.Unmarshal([]byte(body), &ready))
		var status Status
		_, body = ask(s, "/status.json", here)
		must.OK(t, json.Unmarshal([]byte(body), &status))
		if shown := status.Live().Findings(); !slices.Equal(ready.Others, []health.Code{code}) || len(shown) != 1 || shown[0].Code != code || shown[0].Hint.String() != "hint" {
			t.Errorf("%s: /readyz has %v, and status %v", code, ready.Others, shown)
		}
	}
}

func TestFindingsFollowFromTheSnapshot(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		snapshot relay.Snapshot
		want     []health.Code
	}{
		"healthy":  {relay.Snapshot{State: relay.Streaming, Ready: true, SlotStreaming: true}, nil},
		"standby":  {relay.Snapshot{State: relay.WaitingForSlot, Reason: "waiting_for_slot"}, nil},
		"stranger": {relay.Snapshot{State: relay.WaitingForSlot, Reason: "another_program"}, []health.Code{health.AnotherProgram}},
		"starting": {relay.Snapshot{State: relay.Starting}, []health.Code{health.RelayStarting}},
		"stalled":  {relay.Snapshot{State: relay.Holding, Reason: "kafka_refuses"}, []health.Code{health.KafkaRefuses}},
		"lagging":  {relay.Snapshot{State: relay.CatchingUp, SlotStreaming: true, Age: time.Hour, AgeKnown: true}, []health.Code{health.Lagging}},
		"gap":      {relay.Snapshot{State: relay.Streaming, Reason: "gap", Gaps: []checkpoint.Gap{{ID: 1}}}, []health.Code{health.Gap}},
		"surveyed": {relay.Snapshot{State: relay.Streaming, Findings: []health.Finding{health.Received(health.RoutingChanged, health.Surveyed, "", nil)}}, []health.Code{health.RoutingChanged}},
	} {
		if got := new(StatusFrom(test.snapshot, nil)).Codes(); !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}

func TestOlderFieldsOfFindings(t *testing.T) {
	t.Parallel()
	s := StatusFrom(relay.Snapshot{Findings: []health.Finding{health.Received(health.ClockWrong, health.RelayOnly, "text", problem.Do("hint"))}}, nil)
	if s.Clock == nil || *s.Clock.Detail != "text" || s.Cleanup != nil {
		t.Fatalf("clock_wrong is %v, and cleanup_failed %v", s.Clock, s.Cleanup)
	}
	s.Findings = nil // as an earlier release sends it
	if got := s.Live().Findings(); len(got) != 1 || got[0].Code != health.ClockWrong {
		t.Errorf("got %v", got)
	}
}

func TestNextStepReachesStatusAndAnOlderHintStaysWhole(t *testing.T) {
	t.Parallel()
	hint := problem.Do("run %q", walpost.Init).Or("Or wait")
	sent := StatusFrom(relay.Snapshot{State: relay.Holding, Reason: health.Publication.String(), Hint: hint}, nil)
	if next := sent.Live().Unready().Next; next.String() != hint.Next().String() {
		t.Errorf("the next step is %q", next)
	}
	sent.HintLayout = ""
	if next := sent.Live().Unready().Next; next.String() != hint.String() {
		t.Errorf("an older relay's hint was cut to %q", next)
	}
}
