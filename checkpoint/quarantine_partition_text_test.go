package checkpoint

import (
	"testing"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg/stored"
)

// TestSummaryInWords: it claims nothing of other events, and has a word for a reason without a detail.
func TestSummaryInWords(t *testing.T) {
	q := QuarantineSummary{Events: 3, Reasons: []QuarantineReason{{Reason: "TOPIC_AUTHORIZATION_FAILED"}, {Reason: "r", Refusal: stored.FailureOf("", problem.New("why", "way"))}}}
	if got, want := q.String(), "3 events wait in quarantine; TOPIC_AUTHORIZATION_FAILED; why"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
