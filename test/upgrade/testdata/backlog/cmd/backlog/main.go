// Command backlog is a service that starts on a consumer's tables. It receives version 1 of the
// aggregate "late", retries what is due, and prints the events that it applies.
//
//	backlog DSN
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox"
)

func main() {
	ctx := context.Background()
	conn := must(pgx.Connect(ctx, os.Args[1]))
	must(outbox.Migrate(ctx, conn, outbox.MigrateOptions{}))
	consumer := must(outbox.NewConsumer(conn, outbox.ConsumerOptions{Name: "billing", FirstVersion: outbox.FirstOne, CrashGuard: true}))
	must(0, consumer.Join(ctx, "billing"))
	must(consumer.Process(ctx, outbox.Message{ID: uuid.New(), AggregateType: "order", AggregateID: "late", Version: 1}, printEvent))
	must(consumer.Retry(ctx, printEvent))
}

func printEvent(_ context.Context, _ pgx.Tx, m outbox.Message) error {
	_, err := fmt.Println(m.AggregateID, m.Version)
	return err
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}
