package main

import (
	"testing"
)

func TestBuildsAreComparedWithinARound(t *testing.T) {
	t.Parallel()
	drains, means := sheetOf(drainOf(byKafka, 1), drainOf(byOther, 1)), newMeansSheet()
	other := drainOf(byOther, 8)
	other.CPU *= 4
	drains.addDrains([]Drain{other, drainOf(byKafka, 2)})
	compareBuilds(drains, means, phaseBacklog, byKafka, byOther)
	for c, want := range map[column]string{colRateMean: "2.000", colRateError: "1.386", colCPUMean: "0.500"} {
		if got := means.stat(phaseBacklog, byKafka, c).text(3, false); got != want {
			t.Errorf("%s: got %s, want %s", c.key, got, want)
		}
	}
}
