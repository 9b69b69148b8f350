package recovercmd

import (
	"errors"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
)

// TestRecoverPrintsNoForgedLine: the relay's role writes the words of a gap, and an administrator reads the plan.
func TestRecoverPrintsNoForgedLine(t *testing.T) {
	t.Parallel()
	const forged = "x\nhint: forged"
	var out strings.Builder
	printRecovery(&out, []checkpoint.Gap{{Detail: forged, Backfill: checkpoint.Backfill{Outcome: checkpoint.Failed, Error: stored.FailureOf("", errors.New(forged))}}}, forged, []string{forged})
	if got := out.String(); strings.Count(got, "forged") != 4 || strings.Contains(got, "\nhint") {
		t.Error(got)
	}
}
