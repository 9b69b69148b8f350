package stored

import "testing"

// The literals in this package's tests are what databases hold. They must not follow a change of the code.

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %#v, want %#v", what, got, want)
	}
}

func TestGapWording(t *testing.T) {
	t.Parallel()
	equal(t, "summary", BackfillSummary(3, 5), "3 events are published from the table, of 5 that it has")
	equal(t, "given up", GivenUp, "given up: ")
	equal(t, "moved", KafkaMoved("a", "b"), "what was published until then is in the Kafka cluster a, and this one is b")
}

func TestGapProblem(t *testing.T) {
	t.Parallel()
	type facts struct{ published, noRows, needsFrom bool }
	for p, want := range map[GapProblem]facts{
		"": {},
		"12 events are published from the table, of 30 that it has; rows were deleted":            {published: true},
		"0 events are published from the table, of 3 that it has; no row belongs to orders now":   {published: true, noRows: true},
		`nothing tells which rows of public.outbox were published; "walpost recover --from TIME"`: {needsFrom: true},
		`what is missing cannot be published: bad value "3 events are published from the table"`:  {},
		" events are published from the table":                                                    {},
	} {
		equal(t, string(p), facts{p.Published(), p.HasTopicsWithoutRows(), p.NeedsFrom()}, want)
	}
}

func TestGapProblemForGap(t *testing.T) {
	t.Parallel()
	const p GapProblem = `why; "walpost recover --plan", "walpost recover --from TIME", "walpost recover", "walpost recover --give-up REASON"`
	equal(t, "together", p.ForGap(7, false),
		`why; "walpost recover --plan", "walpost recover --gap 7 --from TIME", "walpost recover", "walpost recover --give-up REASON --gap 7"`)
	equal(t, "separately", p.ForGap(7, true),
		`why; "walpost recover --plan", "walpost recover --gap 7 --from TIME", "walpost recover --gap 7", "walpost recover --give-up REASON --gap 7"`)
}

func TestGapDetail(t *testing.T) {
	t.Parallel()
	for d, want := range map[GapDetail]bool{
		`publication "walpost" was dropped and made anew`:           true,
		`table public.outbox was taken out of publication "orders"`: false,
	} {
		equal(t, string(d), d.BlamesPublication(), want)
	}
	equal(t, "one part", GapDetail("the slot is lost").WithCause("see above"), "see above")
	equal(t, "three parts", GapDetail("the slot is lost; a; b").WithCause("see above"), "see above; a; b")
}
