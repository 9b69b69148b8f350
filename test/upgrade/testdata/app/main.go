// Command app is a service that uses the library. The tests build it against the baseline.
//
//	app DSN migrate
//	app DSN write FROM TO   writes the events with these numbers, one per transaction
//	app DSN consume TO      applies the events up to this number
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox"
)

func main() {
	ctx := context.Background()
	conn, err := pgx.Connect(ctx, os.Args[1])
	check(err)
	switch os.Args[2] {
	case "migrate":
		_, err := outbox.Migrate(ctx, conn, outbox.MigrateOptions{})
		check(err)
	case "write":
		writer, err := outbox.NewWriter(outbox.WriterOptions{})
		check(err)
		for n := number(3); n <= number(4); n++ {
			m := event(n)
			check(pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
				return writer.Write(ctx, tx, &outbox.Event{ID: m.ID, AggregateType: m.AggregateType, AggregateID: m.AggregateID, Version: m.Version, Type: m.Type, Payload: n})
			}))
		}
	case "consume":
		consumer, err := outbox.NewConsumer(conn, outbox.ConsumerOptions{Name: "billing"})
		check(err)
		for n := 1; n <= number(3); n++ {
			_, err := consumer.Process(ctx, event(n), func(ctx context.Context, tx pgx.Tx, _ outbox.Message) error {
				_, err := tx.Exec(ctx, "insert into effects (n) values ($1)", n)
				return err
			})
			check(err)
		}
	}
}

// event is the same as in the tests.
func event(n int) outbox.Message {
	return outbox.Message{
		ID: [16]byte{6: 0x40, 8: 0x80, 15: byte(n)}, AggregateType: "order", AggregateID: fmt.Sprint("order-", n%3),
		Version: int64(n+2) / 3, Type: "Changed", SchemaVersion: 1,
	}
}

func number(arg int) int {
	n, err := strconv.Atoi(os.Args[arg])
	check(err)
	return n
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
