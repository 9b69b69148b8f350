package main

import "fmt"

// Floor is a value that must not be missed.
type Floor struct {
	Name  string   `json:"name"`
	Limit float64  `json:"limit"`
	Least bool     `json:"least"` // the value must be at least Limit, otherwise at most
	Unit  string   `json:"unit"`
	Value *float64 `json:"value"` // nil: not measured in this run
}

// missed reports whether the value is on the wrong side. What was not measured
// is not missed; a phase that fails ends the bench before.
func (f *Floor) missed() bool {
	if f.Value == nil {
		return false
	}
	if f.Least {
		return !(*f.Value >= f.Limit) // NaN is missed
	}
	return !(*f.Value <= f.Limit)
}

// bound is the limit in words.
func (f *Floor) bound() string {
	sign := "≤"
	if f.Least {
		sign = "≥"
	}
	return fmt.Sprintf("%s %g%s", sign, f.Limit, f.Unit)
}

// maxLatencyP99 is the goal, in milliseconds, for rates up to latencyRate.
const maxLatencyP99 = 20

// checkFloors compares a report with what must hold on any machine.
func checkFloors(r *Report) []Floor {
	floors := []Floor{
		{Name: "discarding sink against fastest reader, backlog", Least: true, Limit: 0.45, Value: r.Ratios.Discard},
		{Name: "CPU per event into Kafka, backlog", Limit: 12, Unit: " µs", Value: r.Walpost.CPUMicros},
		{Name: "peak RSS, one large transaction", Limit: 80, Unit: " MB", Value: r.Walpost.BigRSSMB},
		{Name: "latency p99", Limit: maxLatencyP99, Unit: " ms"},
		{Name: "CPU with crash protection against without, backlog", Limit: 1.03},
		{Name: "CPU with crash protection against without, steady load", Limit: 1.03},
		{Name: "latency p99 with crash protection against without", Limit: 1.25},
		{Name: "slowest start after kill -9, small transactions, 100,000 records of tail", Limit: 2, Unit: " s"},
		{Name: "duplicates after kill -9", Limit: 0},
		{Name: "single rows: rate against fastest reader", Least: true, Limit: 0.9, Value: r.Ratios.SingleKafka},
	}
	if r.Latency != nil {
		floors[3].Value = &r.Latency.P99
	}
	if c := r.Crash; c != nil {
		slowest, duplicates := c.slowest()
		for i, v := range []*float64{median(c.Backlog.CPURatio), median(c.Steady.CPURatio), median(c.Steady.P99Ratio), &slowest, &duplicates} {
			floors[4+i].Value = v
		}
	}
	for _, l := range r.Latencies {
		if l.Rate <= latencyRate {
			name := fmt.Sprintf("latency p99 at %d events/s", l.Rate)
			floors = append(floors, Floor{Name: name, Limit: maxLatencyP99, Unit: " ms", Value: &l.P99})
		}
	}
	for _, row := range r.Rows {
		floors = append(floors, formatFloors(row)...)
	}
	floors = append(floors, applicationFloors(r.Application)...)
	return append(floors, lifeFloors(r)...)
}

// lifeFloors are those of the phases cleanup and verify.
func lifeFloors(r *Report) (floors []Floor) {
	if c := r.Cleanup; c != nil {
		floors = append(floors, Floor{Name: "insert p99 with cleanup against without", Limit: 1.25, Value: median(c.Ratio)})
	}
	if p := r.Polled; p != nil {
		floors = append(floors,
			Floor{Name: "CPU per event without a slot, backlog", Limit: 12, Unit: " µs", Value: &p.CPU},
			Floor{Name: "events a second without a slot, backlog", Least: true, Limit: 20_000, Value: &p.Rate},
			Floor{Name: "transactions a second without a slot, nothing to do", Limit: 1, Value: &p.Idle})
		if p.Latency != nil {
			floors = append(floors, Floor{Name: "latency p50 without a slot", Limit: 15, Unit: " ms", Value: &p.Latency.P50})
		}
	}
	if v := r.Verified; v != nil {
		floors = append(floors,
			Floor{Name: "events of each side that verify compares in a second of one core", Least: true, Limit: 100_000, Value: &v.Rate},
			Floor{Name: "peak RSS of verify", Limit: 150, Unit: " MB", Value: &v.RSSMB})
	}
	return floors
}
