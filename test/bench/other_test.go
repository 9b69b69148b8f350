package main

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestBuildsAreComparedWithinARound(t *testing.T) {
	t.Parallel()
	drains := []Drain{ // with their start: 1 s against 1 s, and 2 s against 8 s
		drainOf(phaseBacklog, byKafka, 0, 0.9), drainOf(phaseBacklog, byOther, 0, 0.9),
		drainOf(phaseBacklog, byOther, 1, 7.9), drainOf(phaseBacklog, byKafka, 1, 1.9),
		drainOf(phaseBig, byKafka, 0, 1),
	}
	drains[1].CPU, drains[2].CPU = 2*drains[0].CPU, 2*drains[3].CPU
	var out strings.Builder
	must.OK(t, newReport(Machine{}, drains, nil, nil).print(&out))
	const want = `
backlog  rounds  rows/s, whole  CPU per event
backlog       2  2.000 ± 1.386  0.500 ± 0.000

`
	if !strings.Contains(out.String(), want) {
		t.Errorf("the report lacks %s%s", want, &out)
	}
}
