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

// Floor is a bound that the product holds with a margin for noise. Missing it is a regression.
type Floor struct {
	Name  string  `json:"name"`
	Limit float64 `json:"limit"`
	Goal  float64 `json:"goal,omitzero"` // the bound that we aim at for the median, which is only printed; 0 means the same as Limit
	Least bool    `json:"least"`         // the value must be at least Limit, otherwise at most
	Unit  string  `json:"unit"`
	Rule  rule    `json:"rule,omitempty"`
	Value *Stat   `json:"value"`
}

// rule says which part of a value must meet the limit. Without a rule, that is the median.
type rule string

const (
	// bestFifth is for a limit that can lie within the rounds' spread, where the median would fail by chance.
	// A fifth of the rounds must meet it.
	bestFifth rule = "best fifth"
	// goalOnly is for an absolute time or rate, which depends on the machine, and for a noisy value of a single round.
	// Such a floor has no limit.
	goalOnly rule = "goal only"
)

// missed reports whether the value is absent or on the wrong side of the limit.
func (f *Floor) missed() bool {
	switch {
	case f.Value == nil:
		return true
	case f.Rule == goalOnly:
		return false
	case f.Rule == bestFifth:
		return !f.meets(f.Value.low, f.Limit) && !f.meets(f.Value.high, f.Limit)
	}
	return !f.meets(f.Value.Median, f.Limit)
}

func (f *Floor) goal() float64 { return cmp.Or(f.Goal, f.Limit) }

func (f *Floor) meets(value, bound float64) bool {
	if f.Least {
		return value >= bound
	}
	return value <= bound
}

// limitInWords formats the limit with its rule.
func (f *Floor) limitInWords() string {
	switch f.Rule {
	case goalOnly:
		return "none"
	case bestFifth:
		return f.inWords(f.Limit) + " in a fifth of rounds"
	default:
		return f.inWords(f.Limit)
	}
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
	case !f.meets(f.Value.Median, f.goal()):
		return "ok, goal not met"
	}
	return "ok"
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
