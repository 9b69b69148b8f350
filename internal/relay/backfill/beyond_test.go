package backfill

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
)

func TestWithBeyond(t *testing.T) {
	t.Parallel()
	const beyond = "changes to public.customers"
	lost := []checkpoint.Gap{{Reason: checkpoint.SlotLost}}
	deleted := &problem.Error{Text: "rows were deleted", Fix: problem.Plain("compare")}
	for name, test := range map[string]struct {
		verdict Verdict
		beyond  string
		doubts  []string
	}{
		"only the outbox":  {Verdict{Gaps: lost, Proof: "p"}, "", nil},
		"a table's gap":    {Verdict{Gaps: []checkpoint.Gap{{Reason: checkpoint.PublicationChanged, Only: true}}, Proof: "p"}, beyond, nil},
		"a topic's gap":    {Verdict{Gaps: []checkpoint.Gap{{Reason: checkpoint.KafkaLost}}, Proof: "p"}, beyond, nil},
		"a lost slot":      {Verdict{Gaps: lost, Proof: "p"}, beyond, []string{beyond}},
		"an unproven gap":  {Verdict{Gaps: lost, Doubt: deleted, Outcome: checkpoint.Unproven}, beyond, []string{beyond}},
		"and another loss": {Verdict{Gaps: lost, Doubt: deleted}, beyond, []string{deleted.Text, beyond}},
	} {
		got := test.verdict.withBeyond(test.beyond)
		if got.Unproven() || (got.Doubt != nil) != (test.doubts != nil) || (got.Proof != "") != (test.doubts == nil) {
			t.Errorf("%s: got %+v", name, got)
		}
		for _, doubt := range test.doubts {
			if !strings.Contains(got.Stored(0).Error.String(), doubt) {
				t.Errorf("%s: %q lacks %q", name, got.Stored(0).Error.String(), doubt)
			}
		}
	}
}
