package stored

import (
	"errors"
	"testing"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// The literals in this package's tests are what databases hold. They must not follow a change of the code.

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %#v, want %#v", what, got, want)
	}
}

func TestStoredSentences(t *testing.T) {
	t.Parallel()
	const summary = "3 events are published from the table, of 5 that it has"
	equal(t, "doubt", Summary{3, 5, " from T"}.With(Explain(errors.New("why"))), summary+" from T; why")
	equal(t, "unproven", Summary{3, 5, ""}.Unproven(9, problem.New("why", "wait")), summary+"; unproven up to WAL byte 9, because why; wait")
	equal(t, "given up", GivenUp, "given up: ")
	equal(t, "moved", KafkaMoved("a", "b"), "what was published until then is in the Kafka cluster a, and this one is b")
	equal(t, "two crashes", AfterCrash(AfterCrash("why")), "a relay ended while it published this event, perhaps for want of memory. Before that: why")
}

func TestGapProblem(t *testing.T) {
	t.Parallel()
	const summary = "2 events are published from the table, of 3 that it has"
	counts := Summary{Events: 2, Rows: 3}
	for text, want := range map[string]GapProblem{
		`topic "a;b"; grant; retry`:       {Explanation: Explanation{`topic "a;b"`, "grant; retry"}},
		"why; use --from TIME":            {Explanation: Explanation{"why", "use --from TIME"}, NeedsFrom: true},
		summary + " from T; why":          {Explanation: Explanation{Cause: "why"}, Backfilled: true, Summary: Summary{2, 3, " from T"}},
		summary + "; no row belongs to t": {Explanation: Explanation{Cause: "no row belongs to t"}, Backfilled: true, Summary: counts, NeedsReplay: true},
		summary + "; unproven up to WAL byte 9, because why; wait": {
			Explanation: Explanation{"why", "wait"}, Backfilled: true, Summary: counts, Unproven: true, UpTo: 9,
		},
	} {
		equal(t, text, ParseGapProblem(text), want)
	}
	for _, text := range []string{"", "bad value " + summary, summary[1:], "unproven up to WAL byte 9, because why"} {
		equal(t, text, ParseGapProblem(text), GapProblem{Explanation: Explanation{Cause: text}})
	}
}

func TestStoredCommandsGetTheGapAndTheFlags(t *testing.T) {
	t.Parallel()
	p := ParseGapProblem(`why; "walpost recover --plan", "walpost recover --from TIME", "walpost recover". Or "walpost recover --give-up REASON"`)
	equal(t, "together", p.RemedyFor(7, false).String(),
		`"walpost recover --plan", "walpost recover --gap 7 --from TIME", "walpost recover". Or "walpost recover --give-up REASON --gap 7"`)
	inSlot := func(c walpost.Command) walpost.Command { return c.For("--slot s") }
	p = ParseGapProblem(`why; "walpost recover", "walpost recover --confirm REASON", "walpost newer"`)
	equal(t, "separately", p.RemedyFor(7, true).With(inSlot).String(),
		`"walpost recover --slot s --gap 7", "walpost recover --slot s --confirm REASON --gap 7", "walpost newer"`)
}

func TestGivingUpIsAnAlternative(t *testing.T) {
	t.Parallel()
	const giveUp = `"walpost recover --give-up REASON"`
	for _, test := range []struct{ next, joint, alternative string }{
		{`attach it: values ...; then "walpost recover"`, ". ", "If all were published: " + giveUp},
		{`update them, then "walpost recover"`, "; ", "or, if nobody needs them, " + giveUp},
		{"check the table", "; ", "if it is empty: " + giveUp + "; if not, name it"},
		{"compare", ", ", "then " + giveUp},
	} {
		remedy := Explanation{Hint: test.next + test.joint + test.alternative}.Remedy()
		equal(t, "next step", remedy.Next().String(), test.next)
		equal(t, "alternative", remedy.After(remedy.Next()).String(), test.alternative)
	}
}

func TestGapDetail(t *testing.T) {
	t.Parallel()
	const text = `table public.outbox was taken out of publication "orders"`
	equal(t, "shown", ParseGapDetail(text).String(), text)
	equal(t, "one part", ParseGapDetail("the slot is lost").WithCause("see above"), "see above")
	equal(t, "three parts", ParseGapDetail("the slot is lost; a; b").WithCause("see above"), "see above; a; b")
}

func TestQuarantineDetail(t *testing.T) {
	t.Parallel()
	large, noLeader := Explanation{"too large", "raise it"}, Explanation{Cause: "no leader"}
	notCreated := Explanation{"the topic does not exist, and cannot be made: POLICY_VIOLATION", "create it"}
	replicas, withRestart := Explanation{"few", "lower min.insync.replicas"}, Explanation{"few", "lower min.insync.replicas, and restart"}
	for text, want := range map[string]QuarantineDetail{
		"":                    {},
		"too large; raise it": {Refusal: large, Latest: large},
		"too large; raise it; not tried: no leader":    {Refusal: large, Latest: noLeader, NotTried: true},
		notCreated.Stored():                            {Refusal: notCreated, Latest: notCreated, TopicCreationFailed: true},
		"; not tried: " + notCreated.Stored():          {Latest: notCreated, NotTried: true, TopicCreationFailed: true},
		notCreated.Stored() + "; not tried: no leader": {Refusal: notCreated, Latest: noLeader, NotTried: true},
		replicas.Stored():                              {Refusal: replicas, Latest: replicas, SuggestsMinISRWithoutRestart: true},
		withRestart.Stored():                           {Refusal: withRestart, Latest: withRestart},
	} {
		equal(t, text, ParseQuarantineDetail(text), want)
	}
}
