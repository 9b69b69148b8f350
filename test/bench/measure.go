package main

import (
	"maps"
	"slices"
	"strings"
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

	bySmallHeap = "Debezium, tuned, 256 MB heap"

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
	Consumer string
	Rows     int

	Start, First, Last time.Time // of the process, of the first and last row

	CPU       float64 // seconds of the consumer, all in
	WalSender float64 // seconds of the walsender
	Peak      memory
	Mallocs   float64 // between first and last row
	Requests  float64 // produce requests
	Segments  float64 // TCP segments on the whole machine
}

func (d *Drain) rate() float64      { return float64(d.Rows) / d.Last.Sub(d.First).Seconds() }
func (d *Drain) wholeRate() float64 { return float64(d.Rows) / d.Last.Sub(d.Start).Seconds() }
func (d *Drain) cpuMicros() float64 { return d.CPU * 1e6 / float64(d.Rows) }

func (d *Drain) firstMillis() float64 {
	return float64(d.First.Sub(d.Start)) / float64(time.Millisecond)
}

// baseline reports whether the drain can be its round's limit.
func (d *Drain) baseline() bool { return slices.Contains(allReaders, d.Consumer) }

var (
	colCPU          = col("cpu_us_per_event", "CPU µs/event", 1)
	colCPURatio     = rangedCol("cpu_against_own_routing", "CPU × own routing")
	colSenderMicros = col("walsender_us_per_row", "walsender µs/row", 1)
	colAllocs       = col("allocs_per_event", "allocs/event", 2)
	colPerRequest   = col("records_per_request", "records/request", 0)
	colSegments     = col("tcp_segments_per_row", "TCP segments/row", 2)
	colOfOwn        = rangedCol("against_own_routing", "× own routing")
	// colLead is walpost's rate against Debezium's, each from its first record to its last.
	colLead = rangedCol("walpost_against_this", "walpost × this, once started")
)

// values returns what any drain by walpost measures.
func (d *Drain) values() values {
	return values{colWholeRate: d.wholeRate(), colCPU: d.cpuMicros(), colAllocs: d.Mallocs / float64(d.Rows)}.withMemory(d.Peak)
}

func isDebezium(consumer string) bool { return strings.HasPrefix(consumer, "Debezium") }

// addDrains records the drains of one round, with their ratios within that round.
func (s *Sheet) addDrains(round []Drain) {
	var limit float64
	var own Drain
	for _, d := range round {
		if d.baseline() {
			limit = max(limit, d.wholeRate())
		} else if d.Consumer == byKafka {
			own = d
		}
	}
	for _, d := range round {
		v, rows := d.values(), float64(d.Rows)
		maps.Copy(v, values{
			colOfLimit: d.wholeRate() / limit, colOfOwn: d.wholeRate() / own.wholeRate(), colCPURatio: d.CPU / own.CPU, colRate: d.rate(), colFirst: d.firstMillis(),
			colSenderMicros: d.WalSender * 1e6 / rows, colPerRequest: rows / d.Requests, colSegments: d.Segments / rows,
		})
		if isDebezium(d.Consumer) {
			v[colLead] = own.rate() / d.rate()
		}
		s.add("", d.Consumer, v)
	}
}
