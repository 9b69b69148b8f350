package main

import (
	"fmt"
)

func readBaseline(opt options) (*Report, error) {
	baseline, err := readReport(opt.baseline)
	if err == nil && baseline.TLS != opt.tls {
		err = fmt.Errorf("the baseline needs -tls=%t", baseline.TLS)
	}
	return baseline, err
}

// compare derives floors from an earlier report. Their margins are the variation between runs on a
// busy machine. Seconds are not compared, because the machine may be another.
func compare(was, is *Report) Result {
	result := Result{Scenario: "against the baseline"}
	for _, c := range []struct {
		phase, consumer string
		column          column
		factor, slack   float64
	}{
		{phaseBacklog, byDiscard, colOfLimit, 0.7, 0},
		{phaseBacklog, byKafka, colOfLimit, 0.6, 0},
		{phaseSingle, byDiscard, colOfLimit, 0.7, 0},
		{phaseSingle, byKafka, colOfLimit, 0.6, 0},
		{phaseBacklog, byKafka, colAllocs, 1.25, 0.15},
		{phaseBacklog, byKafka, colCPU, 1.5, 0.5},
		{phaseBacklog, byKafka, colMemory, 1.1, 1},
		{phaseSingle, byKafka, colMemory, 1.1, 1},
		{phaseBig, byKafka, colMemory, 1.1, 1},
	} {
		before, after := was.sheet(c.phase).stat("", c.consumer, c.column), is.sheet(c.phase).stat("", c.consumer, c.column)
		if c.column == colMemory {
			before, after = highest(before), highest(after)
		}
		if before != nil && after != nil {
			name := fmt.Sprintf("%s, %s: %s", c.phase, c.consumer, c.column.heading)
			result.Floors = append(result.Floors, Floor{Name: name, Least: c.factor < 1, Limit: before.Median*c.factor + c.slack, Value: after})
		}
	}
	if len(result.Floors) == 0 {
		result.Error = "this run and the baseline have no backlog in common"
	}
	return result
}
