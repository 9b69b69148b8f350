package main

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"
)

// The scenarios that -only selects.
const (
	phaseBacklog = "backlog"
	phaseSingle  = "single"
	phaseBig     = "big"
	phaseLatency = "latency"
	phaseCrash   = "crash"
	// These need -only.
	phaseCleanup = "cleanup"
	phaseVerify  = "verify"
	phasePoll    = "poll"
)

var (
	usual  = []string{phaseBacklog, phaseSingle, phaseBig, phaseLatency, phaseCrash}
	phases = append(slices.Clone(usual), phaseCleanup, phaseVerify, phasePoll)
)

// scenario is one measurement, on servers of its own. With an error, run may return the sheets that it has filled so far.
type scenario struct {
	name  string
	run   func(context.Context, *rig) ([]*Sheet, []Floor, error)
	needs need
	usage string // of the boolean flag with the scenario's name, if there is one

	// A scenario that runs alone takes only commonFlags and its own flags, and -only selects among its parts.
	alone  bool
	flags  string
	parts  []string
	window time.Duration // its default for -latency
	events int           // its default for -events, unless it is 0
	warmUp int           // its default for -warm-up, unless it is 0
}

// need is a set of things that a scenario requires besides PostgreSQL.
type need uint

const (
	needKafka need = 1 << iota
	needWalpost
	needReaders
	needLoop
	needBaseline // the baseline commit, unless -other is given, or -quick without -page
	needWarmBroker
	needProxy      // before each broker
	needLogin      // Kafka has SASL and ACLs
	needStatements // pg_stat_statements
	needFsyncOff

	needRelay     = needKafka | needWalpost
	needWarmRelay = needRelay | needWarmBroker
)

func (n need) has(part need) bool { return n&part == part }

var scenarios = []scenario{
	{name: phaseBacklog, run: benchBacklog, needs: needWarmRelay | needReaders},
	{name: phaseSingle, run: benchSingle, needs: needWarmRelay | needReaders | needBaseline},
	{name: phaseBig, run: benchBig, needs: needWarmRelay | needReaders},
	{name: phaseLatency, run: benchLatency, needs: needWarmRelay},
	{name: phaseCrash, run: benchCrash, needs: needRelay | needLogin},
	{name: phaseCleanup, run: benchCleanup, needs: needRelay},
	{name: phaseVerify, run: benchVerify, needs: needRelay},
	{name: phasePoll, run: benchPoll, needs: needWarmRelay | needLoop | needBaseline},
	{name: "away", run: benchAway, needs: needRelay},
	{name: "shapes", run: benchShapes, needs: needWarmRelay, usage: "measure how the stream's cost grows with rows, transaction size, aggregates, payload, partitions, topics and tables"},
	{name: "application", run: benchApplication, usage: "measure package outbox in at least 25 rounds; includes -insert and -require-event"},
	{name: "insert", run: benchInsert, usage: "measure the cost of an insert with each form of the table's checks"},
	{name: "require-event", run: benchRequireEvent, usage: "measure the cost of require-event"},
	{name: "workers", run: benchWorkers, needs: needKafka, alone: true, usage: "measure package outboxkafka with 1, 16 and 64 workers"},
	{
		name: "packages", run: benchPackages, needs: needKafka, alone: true, flags: "only events warm-up", parts: []string{partPython, partSpring, partGo}, events: 1000, warmUp: 10_000,
		usage: "measure the consumers and writers of each framework against hand-written ones; use -repeat 5 or more",
	},
	{
		name: "effect", run: benchEffect, needs: needRelay, alone: true, flags: "warm-up latency profile", window: 8 * time.Second,
		usage: "measure from the insert to a consumer's committed effect, with walpost and a tuned Debezium; use -repeat 3 or more",
	},
	{
		name: "files", run: benchFiles, needs: needWarmRelay, alone: true, flags: "other events warm-up profile",
		usage: "compare with -other on each connector file, with one table and with 100 partitions",
	},
	{
		name: "handover", run: benchHandover, needs: needRelay | needBaseline, alone: true, flags: "other profile",
		usage: "measure the pause when a standby replaces the active relay and when Debezium's task restarts",
	},
	{
		name: "trips", run: benchTrips, needs: needRelay, alone: true, flags: "profile",
		usage: "count the round trips to PostgreSQL of a start and of a handover",
	},
	{
		name: "far", run: benchFar, needs: needRelay | needReaders | needProxy, usage: "measure with a network delay",
		alone: true, flags: "only rtt against events warm-up other latency profile", parts: farParts, window: 3 * time.Second,
	},
	{
		name: "busy", run: benchBusy, needs: needRelay | needReaders | needStatements, usage: "measure beside pgbench and a large update",
		alone: true, flags: "only big against latency profile", parts: busyParts, window: 10 * time.Second,
	},
	{
		name: "size", run: benchSize, needs: needRelay | needFsyncOff, alone: true, flags: "only rows backlogs other", parts: sizeParts,
		usage: "measure how much of a large outbox each command reads, and what a large backlog costs",
	},
	{
		name: "growth", run: benchGrowth, needs: needRelay | needFsyncOff, alone: true, flags: "only jobs", parts: growthParts(),
		usage: "measure the CPU time of the commands, the relay's start and cleanup, and the consumer's SQL, at a usual size and at ten times that",
	},
}

// page lists the runs of -page, the most important first, each with the flags that -quick adds.
var page = []struct{ flags, quick string }{
	{"-only single -single 250000 -against converters,tuned,small-heap -repeat 5 -debezium-rounds 3", "-single 3000 -repeat 2 -debezium-rounds 1 -warm-up 1000"},
	{"-effect -repeat 3", "-repeat 1 -latency 1s -warm-up 0"},
	{"-handover -repeat 5", "-repeat 1"},
	{"-trips -repeat 3", "-repeat 1"},
	{"-application", "-quick"},
	{"-far -only backlog -rtt 20,100 -events 200000 -repeat 3", "-events 10000 -repeat 1 -warm-up 0"},
	{"-far -only secure -events 200000 -repeat 3", "-events 10000 -repeat 1 -warm-up 0"},
	{"-far -only postgres -rtt 1 -events 250000 -repeat 3", "-events 3000 -repeat 1 -warm-up 0"},
	{"-only cleanup", ""},
	{"-busy -only latency,large -big 300000 -latency 5s", "-big 100000 -latency 1s"}, // PostgreSQL streams only above 64 MB
}

// entry is a selected scenario with its options.
type entry struct {
	scenario
	opt options
}

// plan returns the entries that the options select.
func plan(opt options) (entries []entry, err error) {
	if !opt.page {
		for _, s := range scenarios {
			if opt.selected[s.name] {
				entries = append(entries, entry{s, opt})
			}
		}
		return entries, nil
	}
	for _, line := range page {
		if opt.quick {
			line.flags += " " + line.quick
		}
		own, err := parse(strings.Fields(line.flags), io.Discard)
		if err != nil {
			return nil, err
		}
		own.tls = opt.tls
		more, err := plan(own)
		if err != nil {
			return nil, err
		}
		entries = append(entries, more...)
	}
	return entries, nil
}
