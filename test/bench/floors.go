package main

import (
	"cmp"
	"fmt"
	"slices"
)

// The relay's peak resident memory in MB, with the default limits.
const (
	memoryFloor = 70
	memoryGoal  = 50
)

// Floor is a limit for a value's median, with room for the spread of its rounds. Missing it is a regression.
type Floor struct {
	Name  string  `json:"name"`
	Limit float64 `json:"limit"`
	Goal  float64 `json:"goal,omitzero"` // the bound that we aim at, which is only printed; 0 means the same as Limit
	Least bool    `json:"least"`         // the value must be at least Limit, otherwise at most
	Unit  string  `json:"unit"`
	Value *Stat   `json:"value"`

	// GoalOnly makes this a goal without a limit. It is for an absolute time or rate, which depends on the machine,
	// and for a noisy value of a single round.
	GoalOnly bool `json:"goal_only,omitempty"`
}

// missed reports whether the value is absent or its median is on the wrong side of the limit.
func (f *Floor) missed() bool {
	return f.Value == nil || !f.GoalOnly && !f.meets(f.Value.Median, f.Limit)
}

func (f *Floor) goal() float64 { return cmp.Or(f.Goal, f.Limit) }

func (f *Floor) meets(value, bound float64) bool {
	if f.Least {
		return value >= bound
	}
	return value <= bound
}

// inWords formats a bound with its direction and unit.
func (f *Floor) inWords(bound float64) string {
	sign := "≤"
	if f.Least {
		sign = "≥"
	}
	return fmt.Sprintf("%s %.6g%s", sign, bound, f.Unit)
}

func (f *Floor) verdict() string {
	switch {
	case f.missed():
		return "MISSED"
	case f.meets(f.Value.Median, f.goal()):
		return "ok"
	case f.GoalOnly:
		return "not met"
	}
	return "ok, goal not met"
}

// peakMemoryFloor bounds walpost's memory in all rows of the sheets.
func peakMemoryFloor(sheets []*Sheet) Floor {
	var peaks []float64
	for _, s := range sheets {
		for _, row := range s.Rows {
			peak := row.Values[colMemory.key]
			if peak != nil && slices.Contains([]string{byKafka, byProtocol1, byFallback}, row.Consumer) {
				peaks = append(peaks, peak.Median)
			}
		}
	}
	return Floor{Name: "peak RSS, highest row", Limit: memoryFloor, Goal: memoryGoal, Unit: " MB", Value: highest(stat(peaks))}
}
