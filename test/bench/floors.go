package main

import (
	"fmt"
	"slices"
)

// Floor is a value that must not be missed.
type Floor struct {
	Name  string  `json:"name"`
	Limit float64 `json:"limit"`
	Least bool    `json:"least"` // the value must be at least Limit, otherwise at most
	Unit  string  `json:"unit"`
	Value *Stat   `json:"value"` // its median is judged
}

// missed reports whether the value is absent or on the wrong side of the limit.
func (f *Floor) missed() bool {
	if f.Value == nil {
		return true
	}
	if f.Least {
		return f.Value.Median < f.Limit
	}
	return f.Value.Median > f.Limit
}

// bound is the limit in words.
func (f *Floor) bound() string {
	sign := "≤"
	if f.Least {
		sign = "≥"
	}
	return fmt.Sprintf("%s %.6g%s", sign, f.Limit, f.Unit)
}

// floorsOfParts adds a floor for walpost's memory in all sheets, and leaves out the floors of parts that did not run.
func floorsOfParts(floors []Floor, sheets []*Sheet) []Floor {
	var peaks []float64
	for _, s := range sheets {
		for _, row := range s.Rows {
			peak := row.Values[colMemory.key]
			if peak != nil && slices.Contains([]string{byKafka, byProtocol1, byFallback}, row.Consumer) {
				peaks = append(peaks, peak.Median)
			}
		}
	}
	floors = append(floors, Floor{Name: "peak RSS, highest row", Limit: 50, Unit: " MB", Value: highest(stat(peaks))})
	return slices.DeleteFunc(floors, func(f Floor) bool { return f.Value == nil })
}
