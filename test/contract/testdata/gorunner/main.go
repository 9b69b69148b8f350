// Gorunner is the consumer of package contract, built on outboxkafka and outboxprom. DRIVER is pgx or database/sql.
// POLICY is empty, serializable, by-version or ignore-versions.
package main

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxkafka"
	"github.com/walpost/walpost/outbox/outboxprom"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	err := consume(ctx)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

// consume applies events until ctx ends, or a record is not an event.
func consume(ctx context.Context) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	options, err := readOptions()
	if err != nil {
		return err
	}
	options.NotAnEvent = func(_ context.Context, record kafka.Message, why error) error {
		if isTombstone(record) {
			return nil
		}
		stop(why)
		return why
	}
	metrics, err := outboxprom.New(prometheus.DefaultRegisterer)
	if err != nil {
		return err
	}
	options.Consumer.Observe = metrics.Observe
	runner, err := newRunner(ctx, options)
	if err != nil {
		return err
	}
	if port := os.Getenv("METRICS_PORT"); port != "" {
		go metrics.Poll(ctx, options.Group, runner.Consumer(), time.Second)
		go func() { log.Fatal(http.ListenAndServe("127.0.0.1:"+port, promhttp.Handler())) }()
	}
	err = runner.Run(ctx)
	if cause := context.Cause(ctx); errors.Is(cause, outbox.ErrNotAnEvent) {
		return cause
	}
	return err
}

func readOptions() (outboxkafka.Options, error) {
	const keep = 30 * 24 * time.Hour
	batch, batchErr := strconv.Atoi(cmp.Or(os.Getenv("BATCH"), "1"))
	sweepEvery, sweepErr := time.ParseDuration(cmp.Or(os.Getenv("SWEEP_SECONDS"), "3600") + "s")
	options := outboxkafka.Options{
		Brokers:    strings.Split(os.Getenv("KAFKA_BROKERS"), ","),
		Group:      os.Getenv("CONSUMER"),
		Topics:     []string{os.Getenv("TOPIC")},
		Batch:      batch,
		SweepEvery: sweepEvery,
		WatchEvery: 5 * time.Second,
	}
	if sweepEvery > 0 {
		options.Consumer.Floor = keep - time.Hour
		options.Sweep = outbox.SweepPolicy{Processed: keep, Resolved: keep}
	}
	switch os.Getenv("POLICY") {
	case "by-version":
		options.Consumer.Dedup = outbox.ByVersion
	case "ignore-versions":
		options.Consumer.Versions = outbox.IgnoreVersions
	}
	return options, errors.Join(batchErr, sweepErr)
}

// newRunner returns a runner with DRIVER's pool and handlers.
func newRunner(ctx context.Context, options outboxkafka.Options) (*outboxkafka.Runner, error) {
	serializable := os.Getenv("POLICY") == "serializable"
	switch driver := os.Getenv("DRIVER"); driver {
	case "pgx":
		pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
		if err != nil {
			return nil, err
		}
		options.Handlers = handlersOf(updateView)
		if serializable {
			return outboxkafka.New(outbox.BeginWith(pool, pgx.TxOptions{IsoLevel: pgx.Serializable}), options)
		}
		return outboxkafka.New(pool, options)
	case "database/sql":
		db, err := sql.Open("pgx", os.Getenv("DATABASE_URL"))
		if err != nil {
			return nil, err
		}
		db.SetMaxIdleConns(8)
		options.Handlers = handlersOf(updateViewSQL)
		if serializable {
			options.Consumer.SQLIsolation = sql.LevelSerializable
		}
		return outboxkafka.NewSQL(db, options, nil)
	default:
		return nil, fmt.Errorf("unknown DRIVER %q", driver)
	}
}

func handlersOf[Tx any](update func(context.Context, Tx, outbox.Message, depositPayload) error) *outbox.Handlers[Tx] {
	var handlers outbox.Handlers[Tx]
	for _, eventType := range depositTypes {
		outbox.On(&handlers, eventType, update)
	}
	return &handlers
}

// isTombstone reports whether a record only erases its key from a compacted topic.
func isTombstone(r kafka.Message) bool {
	hasID := slices.ContainsFunc(r.Headers, func(h kafka.Header) bool { return h.Key == "id" && len(h.Value) > 0 })
	return r.Key != nil && r.Value == nil && !hasID
}
