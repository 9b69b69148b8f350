package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/pgserver"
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

// WorkerRates are the results of -workers, in the order of workerCounts.
type WorkerRates []WorkerRate

// WorkerRate is a consumer's throughput with one number of workers.
type WorkerRate struct {
	Workers int   `json:"workers"`
	Rate    *Stat `json:"events_per_second"`
	// Ratio is Rate divided by that of one worker in the same round.
	Ratio *Stat `json:"vs_one_worker"`
	// Idle is the share of the machine's CPU time that was unused. Near 0, the CPUs limit the rate.
	Idle *Stat `json:"cpu_idle_percent"`
}

// benchWorkers starts PostgreSQL and Kafka, and compares the numbers of workers.
func benchWorkers(ctx context.Context, opt options, machine Machine, say func(string, ...any)) (report *Report, err error) {
	server, err := pgserver.Start(ctx, pgserver.Options{Major: pgserver.Default, Log: say, Settings: map[string]string{
		"fsync": "on", "max_connections": "200", "shared_buffers": "512MB", "checkpoint_timeout": "1h", "autovacuum": "off",
	}})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, server.Close()) }()
	cluster, err := kafkaserver.Start(ctx, kafkaserver.Options{Log: say})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, cluster.Close()) }()
	if err := publishForWorkers(ctx, cluster.Addr()); err != nil {
		return nil, fmt.Errorf("publish: %w", err)
	}
	rates, err := compareWorkers(ctx, server.DSN(database), cluster.Addr(), opt.runs)
	if err != nil {
		return nil, err
	}
	machine.Postgres = server.String()
	report = &Report{At: time.Now().UTC(), Machine: machine, Workers: rates, Floors: []Floor{
		{Name: "16 workers against one, events per second", Least: true, Limit: 10, Value: median(rates[1].Ratio)},
	}}
	return report, nil
}

// publishForWorkers fills one partition with more events than any measurement takes.
func publishForWorkers(ctx context.Context, brokers []string) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...))
	if err != nil {
		return err
	}
	defer client.Close()
	create := kmsg.NewCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: workersTopic, NumPartitions: 1, ReplicationFactor: 1}}
	if _, err := create.RequestWith(ctx, client); err != nil {
		return err
	}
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

func compareWorkers(ctx context.Context, dsn string, brokers []string, rounds int) (WorkerRates, error) {
	config, err := pgxpool.ParseConfig(dsn)
	if err != nil {
		return nil, err
	}
	config.MaxConns = int32(slices.Max(workerCounts) + 2)
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	defer pool.Close()
	if _, err := pool.Exec(ctx, `create table effects (event_id uuid, aggregate_id text, version bigint)`); err != nil {
		return nil, err
	}
	series := make([]struct{ rates, ratios, idle []float64 }, len(workerCounts))
	for round := range rounds {
		for i, workers := range workerCounts {
			rate, idle, err := measureWorkers(ctx, pool, brokers, workers)
			if err != nil {
				return nil, fmt.Errorf("%d workers: %w", workers, err)
			}
			s := &series[i]
			s.rates = append(s.rates, rate)
			s.ratios = append(s.ratios, rate/series[0].rates[round])
			s.idle = append(s.idle, idle)
		}
	}
	var results WorkerRates
	for i, s := range series {
		results = append(results, WorkerRate{workerCounts[i], stat(s.rates), stat(s.ratios), stat(s.idle)})
	}
	return results, nil
}

// measureWorkers runs a new consumer group, and returns its events per second and the idle CPU in percent.
func measureWorkers(ctx context.Context, pool *pgxpool.Pool, brokers []string, workers int) (rate, idle float64, err error) {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var applied atomic.Int64
	var from, to idleSample
	observe := func(r outbox.Result) {
		if r.Outcome != outbox.Applied {
			stop(errors.Join(fmt.Errorf("%s has the outcome %s", &r.Message, r.Outcome), r.Err))
			return
		}
		switch int(applied.Add(1)) {
		case workers * warmUpPerWorker:
			from = sampleIdle()
		case workers * (warmUpPerWorker + measuredPerWorker):
			to = sampleIdle()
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
		return 0, 0, cmp.Or(err, context.Cause(ctx))
	}
	seconds := to.at.Sub(from.at).Seconds()
	idle = 100 * (to.seconds - from.seconds) / seconds / float64(runtime.NumCPU())
	return float64(workers*measuredPerWorker) / seconds, idle, errors.Join(err, from.err, to.err)
}

// idleSample is the time for which the machine's CPUs have been idle or waiting for the disk.
type idleSample struct {
	at      time.Time
	seconds float64
	err     error
}

func sampleIdle() idleSample {
	const ticksPerSecond = 100
	var other, idle, ioWait float64
	text, err := os.ReadFile("/proc/stat")
	if err == nil {
		_, err = fmt.Sscanf(string(text), "cpu %f %f %f %f %f", &other, &other, &other, &idle, &ioWait)
	}
	return idleSample{time.Now(), (idle + ioWait) / ticksPerSecond, err}
}

func (rates WorkerRates) print(w io.Writer) error {
	t := &table{left: 1}
	t.add("consumer: workers", "events/s", "against one", "min", "max", "CPU idle, %")
	for _, r := range rates {
		t.add(strconv.Itoa(r.Workers), number(r.Rate.Median, 0),
			number(r.Ratio.Median, 1), number(r.Ratio.Min, 1), number(r.Ratio.Max, 1), number(r.Idle.Median, 0))
	}
	return t.print(w)
}
