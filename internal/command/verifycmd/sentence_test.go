package verifycmd

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/verify"
	"github.com/walpost/walpost/internal/source"
)

// TestVerifyBesideAGap: where the relay polls, "walpost recover" publishes nothing. So verify names the command that does.
func TestVerifyBesideAGap(t *testing.T) {
	t.Parallel()
	report := &verify.Report{Replay: []string{"a"}}
	missing := &verify.Finding{Kind: verify.Missing, ID: "a"}
	for name, polled := range map[string]bool{config.SourceSlot: false, config.SourcePoll: true} {
		gap := checkpoint.Gap{ID: 7, Polled: polled}
		result := &Result{Gaps: []checkpoint.Gap{gap}, Source: source.Of(&config.Config{Source: name})}
		refill := result.RecoverFirst()
		replays := strings.HasPrefix(mendFinding(missing, refill, nil).String(), "walpost replay --event") && strings.HasPrefix(replayFound(report, refill).String(), "walpost replay --event")
		if closes := strings.Contains(result.GapRemedy(gap).String(), "--give-up REASON --gap 7"); replays != polled || closes != polled {
			t.Errorf("polled %t: missing: %s; all: %q; gap: %s", polled, mendFinding(missing, refill, nil), replayFound(report, refill), result.GapRemedy(gap))
		}
	}
}

func TestVerifyPrintsTheNextStepOnce(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	err := printVerified(&command.App{Stdout: &out}, &Result{
		Report: &verify.Report{Findings: []verify.Finding{{Kind: verify.Missing}, {Kind: verify.Pending}, {Kind: verify.Pending}}},
		Gaps:   []checkpoint.Gap{{ID: 7}}, Source: source.Of(&config.Config{Source: config.SourceSlot}), PendingHint: problem.Do("walpost recover"),
	})
	if got := out.String(); err != nil || strings.Count(got, "walpost") != 1 || !strings.HasSuffix(got, "\nNext: walpost recover\n") {
		t.Errorf("%v\n%s", err, got)
	}
}

// TestSentenceSaysWhatWasNotCompared: "in order" does not stand alone where some order was not looked at.
func TestSentenceSaysWhatWasNotCompared(t *testing.T) {
	t.Parallel()
	text := sentence(&verify.Report{Events: 7, Apart: []string{"public.old", "public.new"}, Orderless: 2}, false)
	for _, want := range []string{"not between the events of public.old and public.new", "the order of 2 events was not compared"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in: %s", want, text)
		}
	}
}

// TestSentenceCountsRowsOnce: rows that cannot be proven are not among the other events, of which each is in its topic.
func TestSentenceCountsRowsOnce(t *testing.T) {
	t.Parallel()
	for events, want := range map[int64]string{
		5: "; no other event was committed.",
		6: "; 1 other event was committed; it is in its topic",
		7: "; 2 other events were committed; every one is in its topic",
	} {
		for _, why := range []verify.Why{verify.WhyUntimed, verify.WhyGone} {
			r := &verify.Report{Events: events, Counts: map[verify.Kind]int64{verify.Unproven: 5}, Findings: []verify.Finding{{Kind: verify.Unproven, Why: why, Deleted: 5}}}
			if text := sentence(r, false); !strings.Contains(text, want) {
				t.Errorf("%q is not in: %s", want, text)
			}
		}
	}
}

// TestSentenceOfDeletedRows: the sentence says that nothing could be compared, and still reports findings.
func TestSentenceOfDeletedRows(t *testing.T) {
	t.Parallel()
	r := &verify.Report{Deleting: []string{"public.box"}, Rowless: 1200}
	const want = "UTC verify cannot compare the outbox with Kafka, because the application deletes the rows of public.box (records without a row: 1,200)."
	if text := sentence(r, false); !strings.HasSuffix(text, want) {
		t.Error(text)
	}
	r.Counts = map[verify.Kind]int64{verify.Doubled: 1}
	if text := sentence(r, false); !strings.Contains(text, "1 in Kafka more than once") || strings.Contains(text, "committed") {
		t.Errorf("with a finding: %s", text)
	}
}

// TestSentenceClaimsOnlyAComparedOrder: without one event whose order was compared, the sentence does not say "in order".
func TestSentenceClaimsOnlyAComparedOrder(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		report verify.Report
		want   bool
	}{
		"some":                    {verify.Report{Events: 7, Orderless: 6}, true},
		"none":                    {verify.Report{Events: 7, Orderless: 7}, false},
		"the rest is quarantined": {verify.Report{Events: 7, Orderless: 6, Settled: []verify.Settled{{What: "quarantined", Events: 1}}}, false},
	} {
		if text := sentence(&c.report, false); strings.Contains(text, "in order") != c.want {
			t.Errorf("%s: %s", name, text)
		}
	}
}

// TestFindingsAskForAction: a finding's hint can be the next step of a run that exits with 3.
func TestFindingsAskForAction(t *testing.T) {
	t.Parallel()
	for _, kind := range verify.Kinds {
		if hint := mendFinding(&verify.Finding{Kind: kind}, false, nil).String(); strings.Contains(hint, "no action") {
			t.Errorf("%s: %s", kind, hint)
		}
	}
}
