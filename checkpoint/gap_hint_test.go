package checkpoint_test

import (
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
