package main

import (
	"slices"
	"time"
)

// The names of those that drain.
const (
	byReceiver = "pg_recvlogical"
	byReader   = "bulk reader"
	byUnix     = "Unix socket reader"
	byDiscard  = "walpost, discarding"
	byKafka    = "walpost, Kafka"
	byDefault  = "Debezium, default"
	byTuned    = "Debezium, tuned"

	byCloudEvents = "walpost, CloudEvents"

	// walpost with a connector's configuration: the payload as text, and expanded.
	byText         = "connector, text"
	byAvro         = "connector, Avro"
	byExpandedJSON = "connector, expanded, JSON"
	byExpandedAvro = "connector, expanded, Avro"
)

// Drain is one drain of a backlog by one consumer. Numbers that were not
// measured are NaN.
type Drain struct {
	Phase    string
	Consumer string
	Round    int // drains of one round are compared with each other
	Rows     int

	Start, First, Last time.Time // of the process, of the first and last row

	CPU       float64 // seconds of the consumer, all in
	WalSender float64 // seconds of the walsender
	Peak      memory
	Mallocs   float64 // between first and last row
	Requests  float64 // produce requests
	Segments  float64 // TCP segments on the whole machine
}

func (d *Drain) rate() float64       { return float64(d.Rows) / d.Last.Sub(d.First).Seconds() }
func (d *Drain) wholeRate() float64  { return float64(d.Rows) / d.Last.Sub(d.Start).Seconds() }
func (d *Drain) cpuMicros() float64  { return d.CPU * 1e6 / float64(d.Rows) }
func (d *Drain) sendMicros() float64 { return d.WalSender * 1e6 / float64(d.Rows) }
func (d *Drain) allocs() float64     { return d.Mallocs / float64(d.Rows) }
func (d *Drain) perRequest() float64 { return float64(d.Rows) / d.Requests }
func (d *Drain) rssMB() float64      { return d.Peak.resident / 1e6 }
func (d *Drain) anonMB() float64     { return d.Peak.anonymous / 1e6 }
func (d *Drain) firstMillis() float64 {
	return float64(d.First.Sub(d.Start)) / float64(time.Millisecond)
}

// baseline reports whether the drain can be its round's limit.
func (d *Drain) baseline() bool { return slices.Contains(allReaders, d.Consumer) }

// Row is what all rounds of one consumer in one phase amount to.
type Row struct {
	Phase     string `json:"phase"`
	Consumer  string `json:"consumer"`
	Rows      int    `json:"rows"`
	Runs      int    `json:"runs"`
	Rate      *Stat  `json:"rows_per_s"`       // from the first row to the last
	WholeRate *Stat  `json:"rows_per_s_whole"` // from the start of the process
	// Ratio is that of the whole rates. From the first record in Kafka to the
	// last would flatter: by then the relay holds as many rows as its memory
	// takes, which have left the walsender before the clock starts.
	Ratio       *Stat `json:"ratio_to_walsender_limit"`
	CPUMicros   *Stat `json:"cpu_us_per_event"`
	CPURatio    *Stat `json:"cpu_to_own_routing,omitempty"`
	SendMicros  *Stat `json:"walsender_us_per_row"`
	PeakRSSMB   *Stat `json:"peak_rss_mb"`
	AnonMB      *Stat `json:"peak_anonymous_mb"`
	Allocs      *Stat `json:"allocs_per_event"`
	PerRequest  *Stat `json:"records_per_request"`
	FirstMillis *Stat `json:"first_event_ms"`
	Segments    *Stat `json:"tcp_segments_per_row"`
}

// summarize makes a row of each phase and consumer, in order of appearance.
func summarize(drains []Drain) []Row {
	type key struct{ phase, consumer string }
	type heat struct {
		phase string
		round int
	}
	var order []key
	byKey := make(map[key][]*Drain)
	limits, own := make(map[heat]float64), make(map[heat]float64)
	for i := range drains {
		d := &drains[i]
		k := key{d.Phase, d.Consumer}
		if byKey[k] == nil {
			order = append(order, k)
		}
		byKey[k] = append(byKey[k], d)
		if d.baseline() {
			limits[heat{d.Phase, d.Round}] = max(limits[heat{d.Phase, d.Round}], d.wholeRate())
		}
		if d.Consumer == byKafka {
			own[heat{d.Phase, d.Round}] = d.cpuMicros()
		}
	}
	var rows []Row
	for _, k := range order {
		group := byKey[k]
		each := func(f func(*Drain) float64) *Stat {
			values := make([]float64, len(group))
			for i, d := range group {
				values[i] = f(d)
			}
			return stat(values)
		}
		against := func(base map[heat]float64, f func(*Drain) float64) *Stat {
			return each(func(d *Drain) float64 {
				if b := base[heat{d.Phase, d.Round}]; b > 0 {
					return f(d) / b
				}
				return nan()
			})
		}
		rows = append(rows, Row{
			Phase: k.phase, Consumer: k.consumer, Rows: group[0].Rows, Runs: len(group),
			Rate: each((*Drain).rate), WholeRate: each((*Drain).wholeRate),
			Ratio: against(limits, (*Drain).wholeRate), CPURatio: against(own, (*Drain).cpuMicros),
			CPUMicros: each((*Drain).cpuMicros), SendMicros: each((*Drain).sendMicros),
			PeakRSSMB: each((*Drain).rssMB), AnonMB: each((*Drain).anonMB),
			Allocs: each((*Drain).allocs), PerRequest: each((*Drain).perRequest),
			FirstMillis: each((*Drain).firstMillis),
			Segments:    each(func(d *Drain) float64 { return d.Segments / float64(d.Rows) }),
		})
	}
	return rows
}
