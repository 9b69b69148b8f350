package diagnose

import (
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot"
)

func TestAnotherKafkaKeepsBothBranches(t *testing.T) {
	t.Parallel()
	for polled, backfill := range map[bool]string{false: "recover", true: "replay"} {
		step := new(Facts).gapFinding(checkpoint.Gap{ID: 1, Reason: checkpoint.AnotherKafka, Polled: polled}, nil).Next.First()
		if step.If == "" || !slices.ContainsFunc(step.Else, func(p problem.Part) bool { return p.Command != nil && p.Command.Name() == backfill }) {
			t.Errorf("the next step lacks its condition or %s: %s", backfill, step.Text())
		}
		if !slices.ContainsFunc(step.Do, func(p problem.Part) bool { return p.Command != nil && p.Command.Name() == "recover" }) {
			t.Errorf("the way back from the wrong cluster leaves the gap open: %s", step.Do)
		}
	}
}

func TestQuarantineWaitsOnlyForABackfill(t *testing.T) {
	t.Parallel()
	q := &checkpoint.QuarantineSummary{Events: 1, Reasons: []checkpoint.QuarantineReason{{Reason: health.NotMappable, Events: 1}}}
	for _, polled := range []bool{false, true} {
		next := QuarantineFindings(q, []checkpoint.Gap{{Polled: polled}}, nil)[0].Next.First().Do.String()
		if waits := next == GapFirst; waits == polled {
			t.Errorf("polled %t: the next step is %q", polled, next)
		}
	}
}

func TestRecoverIsNotRepeatedAsAHint(t *testing.T) {
	t.Parallel()
	for _, hint := range []*problem.Remedy{
		gaphint.Remedy(checkpoint.Gap{Reason: checkpoint.SlotMissing}),
		health.RemedyOf(slot.CheckSlot(&slot.Info{Name: "s"}, "")).After(problem.Run(walpost.Init)),
	} {
		if rest := hint.After(problem.Run(walpost.RecoverOffline)); rest != nil || hint.After(problem.Run(walpost.Run)) == nil {
			t.Errorf("%q must be omitted after recover, and only then; got %q", hint, rest)
		}
	}
}

func TestEveryCodeAndQuarantineReasonHasOneStep(t *testing.T) {
	t.Parallel()
	for _, code := range health.Codes() {
		wantOneStep(t, health.NewFinding(code, "", ""))
	}
	for reason := range meanings {
		q := checkpoint.QuarantineSummary{Events: 1, Reasons: []checkpoint.QuarantineReason{{Reason: reason, Topic: "t", Events: 1}}}
		wantOneStep(t, QuarantineFindings(&q, nil, nil)[0])
	}
}

// wantOneStep checks that the instruction of a finding's next step is one command or one short sentence.
func wantOneStep(t *testing.T, f health.Finding) {
	t.Helper()
	do := f.Next.First().Do.String()
	if words := len(strings.Fields(do)); words < 2 || words > 35 || strings.Contains(do, ". ") {
		t.Errorf("%s: the next step is %q, and the hint %q", f.Code, f.Next, f.Hint)
	}
}
