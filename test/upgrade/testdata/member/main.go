// Command member runs an outboxkafka consumer until SIGTERM. Its arguments are a DSN, a broker,
// and the name of both the topic and the group. It exits with 1 if it has reported a loss.
package main

import (
	"context"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

// main records each effect with the program's file name, which tells the builds apart.
func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	pool, err := pgxpool.New(ctx, os.Args[1])
	check(err)
	runner, err := outboxkafka.New(pool, outboxkafka.Options{
		Brokers: []string{os.Args[2]}, Group: os.Args[3], Topics: []string{os.Args[3]}, SessionTimeout: 6 * time.Second,
		Handler: func(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
			_, err := tx.Exec(ctx, "insert into effects (program, part, version) values ($1, $2, $3)", os.Args[0], m.Partition, m.Version)
			return err
		},
	})
	check(err)
	check(runner.Run(ctx))
	if progress, _ := runner.Consumer().Progress(); progress.Lost > 0 {
		log.Fatalf("%d records were reported lost", progress.Lost)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
