package stored

import "testing"

func TestReword(t *testing.T) {
	t.Parallel()
	const proven = ": those that were missing, and later ones of their aggregates; why"
	const from = " from T on (older rows are left out, as --from has said)"
	for text, want := range map[string]string{
		BackfillSummary(212, 221) + proven:                  "the backfill published 212 events; the gap is closed, and none of its events is missing: why",
		BackfillSummary(1, 2) + from + proven:               "the backfill published 1 event from T on (older rows were skipped by --from); the gap is closed: why",
		`publication "made anew" was dropped and made anew`: `publication "made anew" was dropped and recreated`,
		"a sentence of a newer release":                     "a sentence of a newer release",
	} {
		equal(t, text, Reword(text), want)
	}
}
