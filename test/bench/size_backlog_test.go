package main

import (
	"io"
	"maps"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/topic"
)

func TestDoubledEventsDoNotHideMissingOnes(t *testing.T) {
	t.Parallel()
	copies := make(eventCopies, 4)
	for _, value := range []string{"0", "3", "3", "3"} {
		must.OK(t, copies.add(topic.Record{Value: []byte(value)}))
	}
	if missing, doubled := copies.faults(); missing != 2 || doubled != 2 {
		t.Errorf("%d missing and %d doubled, want 2 of each", missing, doubled)
	}
	if copies.add(topic.Record{Value: []byte("4")}) == nil {
		t.Error("no error for an event that was never written")
	}
}

func TestBacklogFloors(t *testing.T) {
	t.Parallel()
	small := values{colEventMicros: 10, colEventBlocks: 2, colScanBlocks: 0.01, colMemory: 60, colMissing: 0, colDoubled: 0}
	for _, c := range []struct {
		large values
		want  string
	}{
		{values{colEventMicros: 15, colEventBlocks: 3, colMemory: 134}, ""},
		{values{colEventMicros: 30}, ""},
		{values{colEventMicros: 30.1}, "growth of time per event"},
		{values{colEventBlocks: 3.1}, "growth of blocks per event"},
		{values{colMemory: 135}, "peak RSS"},
		{values{colMissing: 1}, "missing or doubled"},
		{values{colDoubled: 1}, "missing or doubled"},
	} {
		large := maps.Clone(small)
		maps.Copy(large, c.large)
		sheet := newSheet("")
		sheet.add("small", partMarks, small)
		sheet.add("large", partMarks, large)
		missed := ""
		for _, floor := range backlogFloors(sheet) {
			if floor.missed() {
				missed += strings.TrimPrefix(floor.Name, "large, marks: ")
			}
		}
		if missed != c.want {
			t.Errorf("%v: missed %q, want %q", c.large, missed, c.want)
		}
	}
}

func backlogRound(micros, blocks float64) values {
	return values{colEventMicros: micros, colEventBlocks: blocks, colMemory: 60, colMissing: 0, colDoubled: 0}
}

func TestPollingIsJudgedAgainstTheOtherBuild(t *testing.T) {
	t.Parallel()
	sheets := newBacklogSheets()
	for _, slowdown := range []float64{1, 3, 2} {
		sheets.add("small", phasePoll, backlogRound(100*slowdown, 2.004), backlogRound(89*slowdown, 2))
		sheets.add("small", partMarks, backlogRound(100*slowdown, 2.02), backlogRound(91*slowdown, 2))
	}
	expectMissed(t, sheets.floors(), "small, poll: rate against the other build", "small, marks: blocks against the other build")
}

func TestOneRoundWithAMissingEventMissesTheFloor(t *testing.T) {
	t.Parallel()
	sheets := newBacklogSheets()
	for _, missing := range []float64{0, 1, 0} {
		round := backlogRound(10, 2)
		round[colMissing] = missing
		sheets.add("small", phasePoll, round, nil)
	}
	expectMissed(t, sheets.floors(), "small, poll: missing or doubled")
}

func TestOnlyPollingPartsTakeAnotherBuild(t *testing.T) {
	t.Parallel()
	for parts, valid := range map[string]bool{"poll,marks": true, "marks": true, "poll,jobs": false, "": false} {
		_, err := parse([]string{"-size", "-only", parts, "-other", "/bin/sh", "-repeat", "2"}, io.Discard)
		if (err == nil) != valid {
			t.Errorf("-only %q: got error %v, want valid = %t", parts, err, valid)
		}
	}
}
