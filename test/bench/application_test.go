package main

import (
	"testing"
)

func TestApplicationFloors(t *testing.T) {
	t.Parallel()
	atBounds := map[string]float64{
		tripsPlain: 3, tripsWrite: 4, tripsWriteMany: 4, "Write": 50, "Copy": 10,
		workPlain: 400, workID: 760, workBoth: 760, workVersion: 760, workPlainBatch: 100, workBatch: 240,
		workIDAgain: 228, workBothAgain: 228, workVersionAgain: 228, workBatchAgain: 72,
	}
	for slower, missed := range map[string]string{
		tripsWrite:       "round trips that an event adds to a transaction",
		tripsWriteMany:   "round trips that 100 events add to a transaction",
		"Copy":           "Copy against single inserts, events per second",
		workBoth:         workBoth + ", against the side effect alone",
		workBatch:        workBatch + ", against the side effects alone in batches",
		workVersionAgain: workVersionAgain + ", against an applied message",
		workBatchAgain:   workBatchAgain + ", against an applied message",
	} {
		sheet := newSheet("")
		for name, v := range atBounds {
			if name == slower {
				v++
			}
			sheet.add("", name, values{colTrips: v, colEventMicros: v})
		}
		expectMissed(t, applicationFloors(sheet, sheet, sheet), missed)
	}
}

func TestTripsAreCountedAcrossReads(t *testing.T) {
	t.Parallel()
	answer := []byte("C\x00\x00\x00\x0aBEGIN\x00Z\x00\x00\x00\x05TD\x00\x00\x00\x05ZZ\x00\x00\x00\x05T")
	for size := 1; size <= len(answer); size++ {
		c := &trips{}
		for rest := answer; len(rest) > 0; {
			n := min(size, len(rest))
			c.add(rest[:n])
			rest = rest[n:]
		}
		if got := c.take(); got != 2 {
			t.Errorf("in reads of %d bytes: got %d, want 2", size, got)
		}
		if got := c.take(); got != 0 {
			t.Errorf("taken twice: got %d", got)
		}
	}
}
