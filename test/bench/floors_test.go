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

func TestDrainFloors(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		phase, consumer string
		column          column
		good, bad       float64
	}{
		{phaseSingle, byKafka, colOfLimit, 0.65, 0.64},
		{phaseSingle, byKafka, colMemory, 70, 71},
		{phaseSingle, byKafka, colOfLimit, 1, nan()},
		{phaseSingle, byText, colOfOwn, 0.8, 0.79},
		{phaseSingle, byAvro, colOfOwn, 0.8, 0.79},
		{phaseSingle, byExpandedJSON, colOfOwn, 0.75, 0.74},
		{phaseSingle, byExpandedAvro, colOfOwn, 0.75, 0.74},
		{phaseSingle, byCloudEvents, colOfOwn, 0.8, 0.79},
		{phaseSingle, byText, colCPURatio, 1.3, 1.31},
		{phaseSingle, byExpandedJSON, colAllocs, 3, 3.1},
		{phaseBacklog, byExpandedAvro, colCPURatio, 2.5, 2.51},
		{phaseBacklog, byAvro, colAllocs, 1, 1.1},
		{phaseBacklog, byAvro, colMemory, 70, 71},
		{phaseBacklog, byText, colOfLimit, 0.55, 0.54},
		{phaseBacklog, byDiscard, colOfLimit, 0.45, 0.44},
		{phaseBacklog, byKafka, colCPU, 100, nan()},
		{phaseBig, byKafka, colMemory, 80, 80.1},
	} {
		floorsAt := func(value float64) []Floor {
			sheet, v := newSheet(""), values{colOfLimit: 1, colOfOwn: 1, colCPURatio: 1, colCPU: 1, colAllocs: 0, colMemory: 40}
			v[c.column] = value
			sheet.add("", c.consumer, v)
			return drainFloors(phase{name: c.phase, consumers: []string{c.consumer}}, sheet)
		}
		expectMissed(t, floorsAt(c.good))
		expectMissed(t, floorsAt(c.bad), c.consumer+": "+c.column.heading)
	}
}

func TestCrashFloorsTakeTheDuplicatesOfTheWorstStart(t *testing.T) {
	t.Parallel()
	for excess, want := range []int{0, 4} {
		sheet, more := newSheet(""), float64(excess)
		for _, name := range []string{phaseBacklog, partSteady} {
			sheet.add(name, "off", values{colCPU: 100, colP99: 100})
			sheet.add(name, "on", values{colCPU: 106 + more, colP99: 125 + more})
		}
		for _, worse := range []float64{0, more, 0} {
			sheet.add("", behindCheckpoint, values{colSeconds: 2 + worse, colDuplicates: 0})
			sheet.add("", inTransaction, values{colSeconds: 9, colDuplicates: worse})
		}
		if missed := slices.DeleteFunc(crashFloors(sheet, sheet), func(f Floor) bool { return !f.missed() }); len(missed) != want {
			t.Errorf("missed %v, want %d floors", missed, want)
		}
	}
}

func TestMemoryIsJudgedWithAndWithoutStreaming(t *testing.T) {
	t.Parallel()
	for _, relay := range []string{byKafka, byProtocol1, byFallback} {
		sheet := newSheet("")
		sheet.add("1 GB", relay, values{colMemory: memoryFloor + 1})
		expectMissed(t, []Floor{peakMemoryFloor([]*Sheet{sheet})}, "peak RSS, highest row")
	}
}

func TestFloorsJudgeTheMedian(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		floor  Floor
		missed bool
	}{
		{Floor{Limit: 2, Value: stat([]float64{1, 2, 9})}, false},
		{Floor{Limit: 2, Value: stat([]float64{1, 3, 9})}, true},
		{Floor{Limit: 3, Least: true, Value: stat([]float64{2, 3, 9})}, false},
		{Floor{Limit: 9, Least: true, Value: stat([]float64{2, 3, 9})}, true},
		{Floor{Goal: 1, GoalOnly: true, Value: stat([]float64{2, 3, 9})}, false},
		{Floor{Goal: 1, GoalOnly: true}, true},
	} {
		if got := c.floor.missed(); got != c.missed {
			t.Errorf("%+v with %v: missed = %t", c.floor, c.floor.Value, got)
		}
	}
}

func TestHeadlineIsJudgedAgainstTheBaselineCommit(t *testing.T) {
	t.Parallel()
	for rate, missed := range map[float64][]string{1: nil, 0.8: {byKafka + ": " + colOfOther.heading}} {
		sheet := newSheet("")
		for round, luck := range []float64{0.85, 0.95, 1, 1.05, 1.2} {
			machine := float64(round + 1)
			sheet.addDrains([]Drain{drainOf(byReader, 0.9*machine), drainOf(byOther, machine), drainOf(byKafka, machine/rate/luck)})
		}
		compareBuilds(sheet, newMeansSheet(), phaseSingle, byKafka, byOther)
		expectMissed(t, drainFloors(phase{name: phaseSingle, consumers: []string{byKafka, byOther}}, sheet), missed...)
	}
}

func TestOneGoodRoundDoesNotExcuseTheTrips(t *testing.T) {
	t.Parallel()
	sheet := newSheet("")
	for _, handover := range []float64{54, 30, 54} {
		for _, relay := range []string{byKafka, byText} {
			sheet.add(firstStart, relay, values{colTripsInTurn: 32})
			sheet.add(afterKill, relay, values{colTripsInTurn: 35})
		}
		sheet.add(afterTerm, byKafka, values{colTripsInTurn: 35})
		sheet.add(afterTerm, byText, values{colTripsInTurn: handover})
	}
	expectMissed(t, tripsFloors(sheet), byKafka+": round trips of the "+afterKill, byText+": round trips of the "+afterTerm)
}

func TestHandoverIsJudgedAgainstTheBaselineCommit(t *testing.T) {
	t.Parallel()
	sheet := newSheet("")
	for _, wait := range []float64{1, 4, 2} {
		for name, slowdown := range map[string]float64{caseTerm: 1.5, caseKill: 1.6} {
			sheet.add(name, byOther, values{colPause: wait})
			sheet.add(name, byKafka, values{colPause: wait * slowdown, colDuplicates: 0})
		}
	}
	expectMissed(t, handoverFloors(sheet), "longest wait after SIGKILL against the other build")
}

func TestOnlyFloorsFailARun(t *testing.T) {
	t.Parallel()
	for value, fails := range map[float64]bool{0.4: false, 0.7: false, 1: true} {
		result := Result{Floors: []Floor{{Limit: 0.9, Goal: 0.5, Value: once(value)}}}
		if err := result.failure(true); (err != nil) != fails {
			t.Errorf("%v: got %v", value, err)
		}
	}
}

func TestAbsentMeasurementMissesItsFloor(t *testing.T) {
	t.Parallel()
	empty := newSheet("")
	expectMissed(t, drainFloors(phase{name: phaseBig, consumers: []string{byKafka}}, empty), byKafka+": "+colMemory.heading)
	expectMissed(t, []Floor{peakMemoryFloor([]*Sheet{empty})}, "peak RSS, highest row")
	f := farBench{rig: &rig{opt: options{only: []string{phaseBacklog}, rtts: []int{20, 100}}}, drains: empty}
	expectMissed(t, f.floors(), "backlog at 100 ms against fastest reader")
}
