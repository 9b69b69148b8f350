package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
)

// The phase of -application measures package outbox, which runs in the
// application: with PostgreSQL alone, on one connection, so that nothing but a
// message's own path is measured.
const (
	leastRounds = 25  // of everything, one after the other, in rotating order
	perRound    = 100 // messages of each kind in a round
	perBatch    = 50  // messages of ProcessBatch, and handlers of the transaction beside it
	copied      = 5000
)

var (
	colTrips     = col("round_trips", "round trips", 0)
	colServerCPU = col("server_cpu_us", "server CPU µs", 1)
	colRatio     = rangedCol("ratio", "ratio")
)

// libraryRounds returns the rounds of a scenario that measures package outbox.
func (o *options) libraryRounds() int {
	if o.quick {
		return o.runs
	}
	return max(o.runs, leastRounds)
}

// The names of what is compared.
const (
	workPlain         = "side effect alone"
	workPlainBatch    = "side effect alone, 50 per transaction"
	workID            = "Process, without version"
	workBoth          = "Process, by id and version"
	workVersion       = "Process, by version"
	workIDAgain       = "duplicate, without version"
	workBothAgain     = "duplicate, by id and version"
	workVersionAgain  = "duplicate, by version"
	workLone          = "duplicate between new messages"
	workBatch         = "ProcessBatch of 50, by id and version"
	workBatchAgain    = "duplicates, ProcessBatch of 50"
	tripsPlain        = "transaction of one statement"
	tripsWrite        = "RunTx: the same with one event"
	tripsWriteMany    = "RunTx: the same with 100 events"
	tripsProcess      = "Process, handler of one statement"
	tripsDuplicate    = "Process, duplicate after a duplicate"
	tripsLone         = "Process, duplicate after another outcome"
	tripsProcessBatch = "ProcessBatch of 50, handlers of one statement"
)

// compared says what a ratio is to.
var compared = map[string]string{
	workID: workPlain, workBoth: workPlain, workVersion: workPlain, workBatch: workPlainBatch,
	workIDAgain: workID, workBothAgain: workBoth, workVersionAgain: workVersion, workLone: workBoth, workBatchAgain: workBatch,
}

// benchApplication measures the writer and the consumer of package outbox.
func benchApplication(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	err := r.exec(ctx,
		`create table effects (event_id uuid primary key, aggregate_id text not null, version bigint not null)`,
		`create table orders (id text primary key, version bigint not null)`,
		`insert into orders values ('1', 0)`)
	if err != nil {
		return nil, nil, err
	}
	rounds := r.opt.libraryRounds()
	trips, tripsErr := countTrips(ctx, r.sql, r.trips)
	copies, copyErr := compareCopy(ctx, r.sql, rounds)
	messages, messagesErr := compareMessages(ctx, r.sql, rounds)
	durable, durableErr := compareConsumers(ctx, r, "on")
	async, asyncErr := compareConsumers(ctx, r, "off")
	if err := cmp.Or(tripsErr, copyErr, messagesErr, durableErr, asyncErr); err != nil {
		return nil, nil, err
	}
	return []*Sheet{trips, copies, messages, durable, async}, applicationFloors(trips, copies, durable), nil
}

// compareConsumers measures all kinds of work in each round, beginning with
// another one each time.
func compareConsumers(ctx context.Context, r *rig, synchronousCommit string) (*Sheet, error) {
	setting := "synchronous_commit = " + synchronousCommit
	b, err := newConsumerBench(r.sql)
	if err = errors.Join(err, r.exec(ctx, "set "+setting)); err != nil {
		return nil, err
	}
	sheet := newSheet("the consumer with "+setting+": new messages against the side effect alone, and duplicates against new ones", colEventMicros, colRatio)
	for round := range r.opt.libraryRounds() + 1 {
		for _, k := range turns(round, b.kinds()) {
			took, err := k.measure(ctx)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", k.names[0], err)
			}
			for i, name := range k.names {
				if round > 0 { // the first one warms up
					sheet.add("", name, values{colEventMicros: took[i].Seconds() * 1e6 / perRound})
				}
			}
		}
	}
	for name, base := range compared {
		sheet.relate("", name, base, colEventMicros, colRatio)
	}
	return sheet, nil
}

func applicationFloors(trips, copies, durable *Sheet) []Floor {
	added := func(name string) *Stat {
		return once(trips.stat("", name, colTrips).Median - trips.stat("", tripsPlain, colTrips).Median)
	}
	floors := []Floor{
		{Name: "round trips that an event adds to a transaction", Limit: 1, Value: added(tripsWrite)},
		{Name: "round trips that 100 events add to a transaction", Limit: 1, Value: added(tripsWriteMany)},
		{Name: "Copy against single inserts, events per second", Least: true, Limit: 5, Value: copies.relate("", "Write", "Copy", colEventMicros, colRatio)},
	}
	add := func(name, against string, limit, goal float64) {
		floors = append(floors, Floor{Name: name + ", against " + against, Limit: limit, Goal: goal, Value: stat(durable.ratios("", name, compared[name], colEventMicros))})
	}
	for _, name := range []string{workID, workBoth, workVersion} {
		add(name, "the side effect alone", 1.9, 1.5)
	}
	add(workBatch, "the side effects alone in batches", 2.4, 1.3)
	for _, name := range []string{workIDAgain, workBothAgain, workVersionAgain, workBatchAgain} {
		add(name, "an applied message", 0.3, 0)
	}
	return floors
}
