package checkpoint_test

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
)

func TestProblemParts(t *testing.T) {
	t.Parallel()
	g := checkpoint.Gap{ID: 7, Reason: checkpoint.KafkaLost, Problem: `no privilege; grant it; or "walpost recover --give-up REASON"`}
	const want = `grant it; or "walpost recover --give-up REASON --gap 7". Until then new events of these topics wait in quarantine, unless kafka.on_lost_records is continue`
	if cause, hint := g.ProblemParts(); cause != "no privilege" || hint != want {
		t.Errorf("got %q and %q, want the hint %q", cause, hint, want)
	}
}

func TestDoubtIsPartOfTheDescription(t *testing.T) {
	t.Parallel()
	g := checkpoint.Gap{Problem: "2 events are published from the table, of 9 that it has; DOUBT; STEP"}
	if !strings.HasSuffix(g.String(), "2 events, but DOUBT") || g.Hint() != "STEP" {
		t.Errorf("got %q and the hint %q", g, g.Hint())
	}
}

func TestHintNamesTableWithoutOID(t *testing.T) {
	for _, table := range []string{"16961 public.outbox_v2", "public.outbox_v2"} {
		g := checkpoint.Gap{Reason: checkpoint.TableUnknown, Tables: []string{table}}
		if hint := g.Hint(); !strings.Contains(hint, "(--table public.outbox_v2)") {
			t.Errorf("%q: %s", table, hint)
		}
	}
}

func TestNoGapGivesUpNext(t *testing.T) {
	t.Parallel()
	for _, reason := range []string{checkpoint.SlotMissing, checkpoint.Upgraded, checkpoint.OldPrimary, checkpoint.TableUnknown, checkpoint.KafkaLost} {
		for _, gap := range []checkpoint.Gap{{}, {Messages: true}, {Polled: true}} {
			gap.Reason = reason
			next := gap.Remedy().Next().String()
			if next == "" || strings.Contains(next, "--give-up") {
				t.Errorf("%s: the next step is %q", reason, next)
			}
		}
	}
}
