package outboxkafka_test

import (
	"context"
	"crypto/tls"
	"database/sql"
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

// OrderPlaced is the payload of the events that these examples handle.
type OrderPlaced struct{ Article string }

// stockHandlers returns the handlers of a service on pgx.
func stockHandlers() *outbox.Handlers[pgx.Tx] {
	var handlers outbox.Handlers[pgx.Tx]
	outbox.On(&handlers, "OrderPlaced", func(ctx context.Context, tx pgx.Tx, m outbox.Message, order OrderPlaced) error {
		_, err := tx.Exec(ctx, `insert into reservations (order_id, article) values ($1, $2)`, m.AggregateID, order.Article)
		return err
	})
	return &handlers
}

func ExampleRun() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := outboxkafka.Run(ctx, pool, outboxkafka.Options{
		Brokers:  []string{"kafka:9092"},
		Group:    "stock",
		Topics:   []string{"outbox.event.order"},
		Handlers: stockHandlers(),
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
	var handlers outbox.Handlers[*sql.Tx]
	outbox.On(&handlers, "OrderPlaced", func(ctx context.Context, tx *sql.Tx, m outbox.Message, order OrderPlaced) error {
		_, err := tx.ExecContext(ctx, `insert into reservations (order_id, article) values ($1, $2)`, m.AggregateID, order.Article)
		return err
	})
	err = outboxkafka.RunSQL(ctx, db, outboxkafka.Options{
		Brokers:  []string{"kafka:9092"},
		Group:    "stock",
		Topics:   []string{"outbox.event.order"},
		Handlers: &handlers,
		Workers:  workers,
		Consumer: outbox.ConsumerOptions{HandlerTimeout: 30 * time.Second, Floor: 29 * day},
		Sweep:    outbox.SweepPolicy{Processed: 30 * day, Resolved: 30 * day},
	}, nil)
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
