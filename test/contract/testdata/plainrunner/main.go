// Plainrunner is a consumer with outboxkafka and a plain Handler. The tests build it against the baseline and
// against this checkout. With the argument migrate, it only creates the tables.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	err := run(ctx, os.Args[1])
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, command string) error {
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer pool.Close()
	if command == "migrate" {
		_, err := outbox.Migrate(ctx, pool, outbox.MigrateOptions{})
		return err
	}
	return outboxkafka.Run(ctx, pool, outboxkafka.Options{
		Brokers: strings.Split(os.Getenv("KAFKA_BROKERS"), ","),
		Group:   os.Getenv("CONSUMER"),
		Topics:  []string{os.Getenv("TOPIC")},
		Handler: updateView,
	})
}

func updateView(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
	if m.Type != "Deposited" && m.Type != "" {
		return nil
	}
	if m.SchemaVersion != 1 {
		return outbox.Permanent(fmt.Errorf("unknown schema version %d", m.SchemaVersion))
	}
	var deposit struct{ Amount int64 }
	if err := json.Unmarshal(m.Value, &deposit); err != nil {
		return outbox.Permanent(err)
	}
	_, err := tx.Exec(ctx, `insert into account_view as v (id, balance, events) values ($1, $2, 1)
		on conflict (id) do update set balance = v.balance + excluded.balance, events = v.events + 1`, m.AggregateID, deposit.Amount)
	return err
}
