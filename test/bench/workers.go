package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walpost/walpost/internal/testkit/topic"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

const (
	workersTopic      = "outbox.event.order"
	workersAggregates = 300
	handlerWait       = 10 * time.Millisecond
	// Each worker gets so many events before and during a measurement.
	warmUpPerWorker   = 20
	measuredPerWorker = 200
)

// workerCounts are compared with the first.
var workerCounts = []int{1, 16, 64}

var (
	colOfOneWorker = rangedCol("against_one_worker", "× one worker")
	// colIdleShare is the machine's unused CPU time. Near 0, the CPUs limit the rate.
	colIdleShare = col("cpu_idle_percent", "CPU idle %", 0)
)

// benchWorkers compares a consumer's rates with each number of workers.
func benchWorkers(ctx context.Context, r *rig) ([]*Sheet, []Floor, error) {
	config, err := pgxpool.ParseConfig(r.pg.DSN(database))
	if err = errors.Join(err, r.exec(ctx, createEffectsSQL), r.offsets.create(ctx, topic.Spec{Name: workersTopic, Partitions: 1}), publishForWorkers(ctx, r.cluster.Addr())); err != nil {
		return nil, nil, err
	}
	config.MaxConns = int32(slices.Max(workerCounts) + 2)
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return nil, nil, err
	}
	defer pool.Close()
	sheet := newSheet("a consumer of one partition, by its number of workers", colRate, colOfOneWorker, colCPU, colIdleShare)
	for round := range r.opt.runs {
		for _, workers := range turns(round, workerCounts) {
			v, err := measureWorkers(ctx, pool, r.cluster.Addr(), workers)
			if err != nil {
				return nil, nil, fmt.Errorf("%d workers: %w", workers, err)
			}
			sheet.add("", strconv.Itoa(workers), v)
		}
	}
	for _, row := range sheet.Rows {
		sheet.relate("", row.Consumer, "1", colRate, colOfOneWorker)
	}
	return []*Sheet{sheet}, []Floor{{Name: "16 workers against one, events per second", Least: true, Limit: 10, Value: sheet.stat("", "16", colOfOneWorker)}}, nil
}

// publishForWorkers fills one partition with more events than any measurement takes.
func publishForWorkers(ctx context.Context, brokers []string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...))
	if err != nil {
		return err
	}
	defer client.Close()
	records := make([]*kgo.Record, slices.Max(workerCounts)*(2*warmUpPerWorker+measuredPerWorker))
	for i := range records {
		records[i] = &kgo.Record{
			Topic: workersTopic, Key: fmt.Append(nil, i%workersAggregates), Value: []byte(insertedPayload),
			Headers: []kgo.RecordHeader{
				{Key: "id", Value: []byte(uuid.Must(uuid.NewV7()).String())},
				{Key: "aggregate_version", Value: fmt.Append(nil, i/workersAggregates+1)},
			},
		}
	}
	return client.ProduceSync(ctx, records...).FirstErr()
}

// measureWorkers runs a new consumer group.
func measureWorkers(ctx context.Context, pool *pgxpool.Pool, brokers []string, workers int) (v values, err error) {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var applied atomic.Int64
	var from, to machineSample
	observe := func(r outbox.Result) {
		if r.Outcome != outbox.Applied {
			stop(errors.Join(fmt.Errorf("%s has the outcome %s", &r.Message, r.Outcome), r.Err))
			return
		}
		switch int(applied.Add(1)) {
		case workers * warmUpPerWorker:
			from = sampleMachine()
		case workers * (warmUpPerWorker + measuredPerWorker):
			to = sampleMachine()
			stop(nil)
		}
	}
	err = outboxkafka.Run(ctx, pool, outboxkafka.Options{
		Brokers: brokers, Group: uuid.NewString(), Topics: []string{workersTopic}, Workers: workers,
		Consumer: outbox.ConsumerOptions{FirstVersion: outbox.FirstOne, Observe: observe},
		Log:      slog.New(slog.DiscardHandler),
		Handler: func(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
			time.Sleep(handlerWait)
			return handle(ctx, tx, m)
		},
	})
	if to.at.IsZero() {
		return nil, cmp.Or(err, context.Cause(ctx))
	}
	seconds := to.at.Sub(from.at).Seconds()
	idle := 100 * (to.idle - from.idle) / seconds / float64(runtime.NumCPU())
	events := float64(workers * measuredPerWorker)
	return values{colRate: events / seconds, colCPU: (to.self - from.self) * 1e6 / events, colIdleShare: idle}, errors.Join(err, from.err, to.err)
}
