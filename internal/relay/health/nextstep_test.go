package health

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/slot"
)

func TestHintSplitsIntoStepAndRest(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("word ", longStep) + "end"
	for _, c := range []struct{ step, separator, rest string }{
		{"start the broker", "", ""},
		{"start the broker", ". ", "The relay keeps retrying"},
		{"create the topic", "; ", "or set topics.create"},
		{"check the relay's log", "; ", "if it is empty, check the brokers' logs"},
		{"replay is paused; on the standby, resume it", "; ", long},
		{`alter table "a. b; or c" set x = 'd; if e'`, ". ", "Rows are missing"},
		{"run do $$ begin lock table t; perform f(); if a then null; end if; end $$", ". ", "Or wait"},
		{"add the table; " + strings.Repeat("word ", shortStep) + "so grant SELECT first", "", ""},
		{"if it was a backup, nothing is missing; otherwise " + strings.Repeat("word ", shortStep) + "again", ". ", "Then close the gap"},
		{"raise it (see above; or below) with alter role ... set", "; ", "or wait"},
	} {
		f := finding(Unexpected, "", c.step+c.separator+c.rest)
		if rest := HintAfter(f.Next, f.Hint); f.Next != c.step || rest != c.rest {
			t.Errorf("%q: got %q and %q", f.Hint, f.Next, rest)
		}
	}
	for _, hint := range []string{
		long,
		"begin; drop publication p; create " + long + "; commit",
		"the table has no identity. Give it one, or first run: " + long,
		"add the column; " + long + ", so drain the table first. Then index it",
	} {
		if f := finding(Unexpected, "", hint); f.Next != followHint || HintAfter(f.Next, hint) != hint {
			t.Errorf("%q was cut to %q", hint, f.Next)
		}
	}
}

func TestRecoverIsNotRepeatedAsAHint(t *testing.T) {
	t.Parallel()
	for _, hint := range []string{
		checkpoint.Gap{Reason: checkpoint.SlotMissing}.Hint(),
		HintAfter("walpost init", Hint(slot.CheckSlot(&slot.Info{Name: "s"}, ""))),
	} {
		if rest := HintAfter("walpost recover --offline", hint); rest != "" || HintAfter("walpost run", hint) == "" {
			t.Errorf("%q must be omitted after recover, and only then; got %q", hint, rest)
		}
	}
}

func TestEveryCodeAndQuarantineReasonHasOneStep(t *testing.T) {
	t.Parallel()
	for _, code := range Codes() {
		wantOneStep(t, finding(code, "", ""))
	}
	for reason := range meanings {
		q := checkpoint.QuarantineSummary{Events: 1, Reasons: []checkpoint.QuarantineReason{{Reason: reason, Topic: "t", Events: 1}}}
		wantOneStep(t, QuarantineFindings(&q, nil, nil)[0])
	}
}

// wantOneStep checks that a finding's next step is one command or one short sentence.
func wantOneStep(t *testing.T, f Finding) {
	t.Helper()
	if words := len(strings.Fields(f.Next)); words < 2 || words > 35 || strings.Contains(f.Next, ". ") || f.Next == followHint {
		t.Errorf("%s: the next step is %q, and the hint %q", f.Code, f.Next, f.Hint)
	}
}
