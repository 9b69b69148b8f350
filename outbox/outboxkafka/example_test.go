package outboxkafka_test

import (
	"context"
	"crypto/tls"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl/plain"

	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

// pool is the service's *pgxpool.Pool.
var pool outbox.Beginner

// isOrderPlaced reports whether the event is one that these examples handle. Its error parks the event.
func isOrderPlaced(m outbox.Message) (bool, error) {
	switch {
	case m.Type == "": // ignoring it would drop every event of a producer that sends no type
		return false, outbox.Permanent(errors.New("the record has no event type header"))
	case m.Type != "OrderPlaced":
		return false, nil
	case m.SchemaVersion != 1:
		return false, outbox.Permanent(fmt.Errorf("unknown schema version %d of %s", m.SchemaVersion, m.Type))
	}
	return true, nil
}

func reserveStock(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
	placed, err := isOrderPlaced(m)
	if !placed {
		return err
	}
	_, err = tx.Exec(ctx, `insert into reservations (order_id) values ($1)`, m.AggregateID)
	return err
}

func ExampleRun() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := outboxkafka.Run(ctx, pool, outboxkafka.Options{
		Brokers: []string{"kafka:9092"},
		Group:   "stock",
		Topics:  []string{"outbox.event.order"},
		Handler: reserveStock,
	})
	if err != nil { // before SIGTERM
		slog.Error("stock", "err", err)
	}
}

// A service on database/sql with 16 workers, which also deletes its old rows.
func ExampleRunSQL() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	db, err := sql.Open("pgx", os.Getenv("DATABASE_URL")) // import _ "github.com/jackc/pgx/v5/stdlib"
	if err != nil {
		slog.Error("stock", "err", err)
		return
	}
	const workers, day = 16, 24 * time.Hour
	db.SetMaxIdleConns(workers + 2)
	err = outboxkafka.RunSQL(ctx, db, outboxkafka.Options{
		Brokers:  []string{"kafka:9092"},
		Group:    "stock",
		Topics:   []string{"outbox.event.order"},
		Workers:  workers,
		Consumer: outbox.ConsumerOptions{HandlerTimeout: 30 * time.Second, ParkPanics: true, Floor: 29 * day},
		Sweep:    outbox.SweepPolicy{Processed: 30 * day, Resolved: 30 * day},
	}, func(ctx context.Context, tx *sql.Tx, m outbox.Message) error {
		placed, err := isOrderPlaced(m)
		if !placed {
			return err
		}
		_, err = tx.ExecContext(ctx, `insert into reservations (order_id) values ($1)`, m.AggregateID)
		return err
	})
	if err != nil {
		slog.Error("stock", "err", err)
	}
}

func ExampleOptions_security() {
	options := outboxkafka.Options{
		Brokers: []string{"kafka:9093"},
		Dialer: &kafka.Dialer{
			Timeout: 10 * time.Second,
			TLS:     &tls.Config{MinVersion: tls.VersionTLS12},
			SASLMechanism: plain.Mechanism{
				Username: os.Getenv("KAFKA_USER"),
				Password: os.Getenv("KAFKA_PASSWORD"),
			},
		},
	}
	_ = options // group, topics and handler are set as in the example of Run
}

// A health check: a consumer that is blocked for a minute needs an operator.
func ExampleRunner_Consumer() {
	// Alert on this check. It is no liveness or readiness probe, because one failing event fails it.
	healthy := func(runner *outboxkafka.Runner) bool {
		progress, _ := runner.Consumer().Progress()
		return progress.Blocked < time.Minute
	}
	_ = healthy
}
