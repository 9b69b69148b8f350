package main

import (
	"slices"
	"testing"
)

// expectMissed checks that exactly the named floors are missed.
func expectMissed(t *testing.T, floors []Floor, want ...string) {
	t.Helper()
	var missed []string
	for _, f := range floors {
		if f.missed() {
			missed = append(missed, f.Name)
		}
	}
	if !slices.Equal(missed, want) {
		t.Errorf("missed %q, want %q", missed, want)
	}
}

func TestHeadlineIsJudgedWithoutConnectorFiles(t *testing.T) {
	t.Parallel()
	floorsAt := func(ratio float64) []Floor {
		drains := []Drain{drainOf(phaseSingle, byReader, 0, ratio-0.1), drainOf(phaseSingle, byKafka, 0, 0.9)}
		return newReport(Machine{}, drains, nil, nil).Floors
	}
	expectMissed(t, floorsAt(0.91))
	expectMissed(t, floorsAt(0.89), "single rows: rate against fastest reader")
}

func TestEachFormatIsJudgedAloneInEitherPhase(t *testing.T) {
	t.Parallel()
	for phase, prefix := range map[string]string{phaseBacklog: "", phaseSingle: "single rows, "} {
		for _, format := range append(formatDrainers(false), byCloudEvents) {
			bad := drainOf(phase, format, 0, 3)
			bad.CPU *= 3
			bad.Mallocs *= 7
			bad.Peak.resident = 51e6
			name := prefix + format + ": "
			want := []string{name + "rate against fastest reader"}
			if format != byCloudEvents {
				want = append(want, name+"CPU against own routing", name+"allocations per event", name+"peak RSS")
			}
			drains := []Drain{drainOf(phase, byReader, 0, 1), drainOf(phase, byKafka, 0, 1), bad}
			expectMissed(t, newReport(Machine{}, drains, nil, nil).Floors, want...)
		}
	}
}

func TestLatencyIsJudgedAtLowerRates(t *testing.T) {
	t.Parallel()
	report := &Report{Latencies: []*Latency{{Rate: 200, P99: 20}, {Rate: 500, P99: 21}}}
	expectMissed(t, checkFloors(report), "latency p99 at 500 events/s")
}

func TestMemoryIsJudgedWithAndWithoutStreaming(t *testing.T) {
	t.Parallel()
	for _, relay := range []string{byKafka, byProtocol1, byFallback} {
		sheet := newSheet("")
		sheet.add("1 GB", relay, values{colMemory: 51})
		expectMissed(t, sheetReport(nil, sheet).Floors, "peak RSS, highest row")
	}
}
