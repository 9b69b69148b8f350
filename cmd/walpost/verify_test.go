package main

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/command/verifycmd"
	"github.com/walpost/walpost/internal/observe/verify"
	"github.com/walpost/walpost/slot"
)

// TestVerifyBesideAGap: where the relay polls, "walpost recover" publishes nothing. So verify names the command that does.
func TestVerifyBesideAGap(t *testing.T) {
	t.Parallel()
	report := &verify.Report{Replay: []string{"a"}}
	missing := &verify.Finding{Kind: verify.Missing, ID: "a"}
	for _, polled := range []bool{false, true} {
		gap := checkpoint.Gap{ID: 7, Polled: polled}
		refill := refilled([]checkpoint.Gap{gap})
		replays := strings.HasPrefix(mendFinding(missing, refill, ""), "walpost replay --event") && strings.HasPrefix(replayFound(report, refill), "walpost replay --event")
		if closes := strings.Contains(mendGap(gap), "--give-up REASON --gap 7"); replays != polled || closes != polled {
			t.Errorf("polled %t: missing: %s; all: %q; gap: %s", polled, mendFinding(missing, refill, ""), replayFound(report, refill), mendGap(gap))
		}
	}
}

// TestMendOfABrokenSlot: drain refuses each of these slots.
func TestMendOfABrokenSlot(t *testing.T) {
	t.Parallel()
	for kind, want := range map[error]string{slot.ErrLost: "walpost recover", slot.ErrNotFound: "walpost recover", slot.ErrUnfit: "walpost status"} {
		if hint := verifycmd.PendingMend(false, &slot.Error{Kind: kind}); !strings.HasPrefix(hint, want) {
			t.Errorf("%v: %s", kind, hint)
		}
	}
}

// TestMendWithoutSlot: a relay that polls has no slot that could be drained.
func TestMendWithoutSlot(t *testing.T) {
	t.Parallel()
	for _, polls := range []bool{false, true} {
		if hint := mendFinding(&verify.Finding{Kind: verify.Pending}, false, verifycmd.PendingMend(polls, nil)); strings.Contains(hint, "drain") == polls {
			t.Errorf("polls %t: %s", polls, hint)
		}
	}
}

// TestSentenceSaysWhatWasNotCompared: "in order" does not stand alone where some order was not looked at.
func TestSentenceSaysWhatWasNotCompared(t *testing.T) {
	t.Parallel()
	text := verified(&verify.Report{Events: 7, Apart: []string{"public.old", "public.new"}, Orderless: 2}, false)
	for _, want := range []string{"not between the events of public.old and public.new", "the order of 2 events was not compared"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in: %s", want, text)
		}
	}
}

// TestSentenceCountsRowsOnce: rows that cannot be proven are not among the other events, of which each is in its topic.
func TestSentenceCountsRowsOnce(t *testing.T) {
	t.Parallel()
	for events, want := range map[int64]string{5: "; no other event was committed.", 7: "; 2 other events were committed; every one is in its topic"} {
		for _, why := range []verify.Why{verify.WhyUntimed, verify.WhyGone} {
			r := &verify.Report{Events: events, Counts: map[verify.Kind]int64{verify.Unproven: 5}, Findings: []verify.Finding{{Kind: verify.Unproven, Why: why, Deleted: 5}}}
			if text := verified(r, false); !strings.Contains(text, want) {
				t.Errorf("%q is not in: %s", want, text)
			}
		}
	}
}

// TestUncomparable: deleted rows prove nothing, and are no finding.
func TestUncomparable(t *testing.T) {
	t.Parallel()
	r := &verify.Report{Deleting: []string{"public.box"}, Rowless: 1200}
	const want = "UTC verify cannot compare the outbox with Kafka, because the application deletes the rows of public.box (records without a row: 1,200)."
	if text := verified(r, false); !strings.HasSuffix(text, want) || verifycmd.IsProven(r, nil) || !verifycmd.IsUncomparable(r, nil) {
		t.Errorf("proven %t, uncomparable %t: %s", verifycmd.IsProven(r, nil), verifycmd.IsUncomparable(r, nil), text)
	}
	if verifycmd.IsUncomparable(r, []checkpoint.Gap{{}}) {
		t.Error("an open gap is a finding")
	}
	r.Counts = map[verify.Kind]int64{verify.Doubled: 1}
	if text := verified(r, false); verifycmd.IsUncomparable(r, nil) || !strings.Contains(text, "1 in Kafka more than once") || strings.Contains(text, "committed") {
		t.Errorf("with a finding: uncomparable %t: %s", verifycmd.IsUncomparable(r, nil), text)
	}
}
