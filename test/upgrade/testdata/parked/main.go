// Command parked leaves the tables of two consumers with parked events. One consumer uses Go, the other SQL.
// parked_test.go describes the events.
//
//	parked DSN
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox"
)

var (
	ctx  = context.Background()
	conn *pgx.Conn
)

func main() {
	conn = must(pgx.Connect(ctx, os.Args[1]))
	must(outbox.Migrate(ctx, conn, outbox.MigrateOptions{}))
	must(conn.Exec(ctx, "create table effects (id bigint generated always as identity, consumer text not null, n integer not null)"))
	consumer := must(outbox.NewConsumer(conn, outbox.ConsumerOptions{Name: "go"}))
	for _, n := range []int{1, 2, 3, 5, 6, 7, 8, 9} {
		fails := n == 5 || n == 6
		deliverInGo(consumer, n, fails)
		deliverInSQL(n, fails)
	}
}

const insertEffect = "insert into effects (consumer, n) values ($1, $2)"

// record returns event n, with the names and values of its headers in turn.
func record(n int) (outbox.Record, []string) {
	headers := []string{
		"id", fmt.Sprintf("00000000-0000-4000-8000-%012x", n), "aggregate_type", "order", "event_type", "Changed",
		"schema_version", "2", "tenant_id", "acme",
	}
	if n%3 != 0 {
		headers = append(headers, "aggregate_version", fmt.Sprint((n+2)/3))
	}
	return outbox.Record{Topic: "orders", Offset: int64(n), Key: fmt.Append(nil, "order-", n%3), Value: []byte{0, 0xff, byte(n)}}, headers
}

func deliverInGo(consumer *outbox.Consumer, n int, fails bool) {
	r, headers := record(n)
	m := must(outbox.Parse(r, func(yield func(string, []byte) bool) {
		for i := 0; i < len(headers); i += 2 {
			if !yield(headers[i], []byte(headers[i+1])) {
				return
			}
		}
	}))
	must(consumer.Process(ctx, m, func(ctx context.Context, tx pgx.Tx, _ outbox.Message) error {
		if fails {
			return outbox.Permanent(errors.New("unknown currency"))
		}
		_, err := tx.Exec(ctx, insertEffect, "go", n)
		return err
	}))
}

func deliverInSQL(n int, fails bool) {
	r, headers := record(n)
	var names []string
	var values [][]byte
	for i := 0; i < len(headers); i += 2 {
		names = append(names, headers[i])
		values = append(values, []byte(headers[i+1]))
	}
	args := []any{r.Topic, r.Offset, r.Key, r.Value, names, values}
	if fails {
		must(conn.Exec(ctx, "select park_record('sql', $7, 'unknown currency', $1, 0, $2, $3, $4, $5, $6, now())", append(args, headers[1])...))
		return
	}
	must(conn.Exec(ctx, `insert into effects (consumer, n)
		select 'sql', get_byte(payload, 2) from receive_record('sql', $1, 0, $2, $3, $4, $5, $6, now()) where outcome = 'apply'`, args...))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}
