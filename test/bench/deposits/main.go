// Command deposits is Go's part of the benchmark -packages, with the environment of test/contract.
// "consume" applies deposits with package outboxkafka, "peer" with a hand-written loop, and "write TURN..." times the writer.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

const (
	updateViewSQL = `insert into account_view as v (id, balance, events) values ($1, $2, 1)
on conflict (id) do update set balance = v.balance + excluded.balance, events = v.events + 1`
	insertIDSQL    = `insert into seen_events (id) values ($1) on conflict do nothing`
	insertEventSQL = `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
values ($1, 'account', $2, 'Deposited', $3, now())`
)

type deposited struct {
	Amount int64 `json:"amount"`
}

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, args []string) error {
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer pool.Close()
	brokers, topics := strings.Split(os.Getenv("KAFKA_BROKERS"), ","), strings.Split(os.Getenv("TOPIC"), ",")
	switch {
	case slices.Equal(args, []string{"consume"}):
		return consume(ctx, pool, brokers, topics)
	case slices.Equal(args, []string{"peer"}):
		return consumeByHand(ctx, pool, brokers, topics)
	case len(args) > 0 && args[0] == "write":
		return timeWrites(ctx, pool, args[1:])
	}
	return errors.New("usage: deposits consume | peer | write TURN")
}

func updateView(ctx context.Context, tx pgx.Tx, account string, deposit deposited) error {
	_, err := tx.Exec(ctx, updateViewSQL, account, deposit.Amount)
	return err
}

func consume(ctx context.Context, pool *pgxpool.Pool, brokers, topics []string) error {
	batch, err := strconv.Atoi(cmp.Or(os.Getenv("BATCH"), "1"))
	if err != nil {
		return err
	}
	var handlers outbox.Handlers[pgx.Tx]
	outbox.On(&handlers, "Deposited", func(ctx context.Context, tx pgx.Tx, m outbox.Message, deposit deposited) error {
		return updateView(ctx, tx, m.AggregateID, deposit)
	})
	return outboxkafka.Run(ctx, pool, outboxkafka.Options{
		Brokers: brokers, Group: os.Getenv("CONSUMER"), Topics: topics, Batch: batch, Handlers: &handlers,
	})
}

func consumeByHand(ctx context.Context, pool *pgxpool.Pool, brokers, topics []string) error {
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: brokers, GroupID: os.Getenv("CONSUMER"), GroupTopics: topics, CommitInterval: time.Second,
	})
	for {
		m, err := reader.FetchMessage(ctx)
		if err == nil && readHeader(m, "event_type") == "Deposited" {
			err = pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error { return applyByHand(ctx, tx, m) })
		}
		if err != nil {
			return err
		}
		if err := reader.CommitMessages(ctx, m); err != nil {
			return err
		}
	}
}

func applyByHand(ctx context.Context, tx pgx.Tx, m kafka.Message) error {
	inserted, err := tx.Exec(ctx, insertIDSQL, readHeader(m, "id"))
	if err != nil || inserted.RowsAffected() == 0 {
		return err
	}
	var deposit deposited
	if err := json.Unmarshal(m.Value, &deposit); err != nil {
		return err
	}
	return updateView(ctx, tx, string(m.Key), deposit)
}

func readHeader(m kafka.Message, name string) string {
	return string(m.Headers[slices.IndexFunc(m.Headers, func(h kafka.Header) bool { return h.Key == name })].Value)
}

// timeWrites prints the seconds of each turn, as described in packages_emit.go.
func timeWrites(ctx context.Context, pool *pgxpool.Pool, turns []string) error {
	writer, err := outbox.NewWriter(outbox.WriterOptions{})
	if err != nil {
		return err
	}
	write := func(tx pgx.Tx, way string) error {
		if way == "emit" {
			return writer.Write(ctx, tx, &outbox.Event{AggregateType: "account", AggregateID: "acct-0", Type: "Deposited", Payload: deposited{1}})
		}
		_, err := tx.Exec(ctx, insertEventSQL, uuid.NewString(), "acct-0", deposited{1})
		return err
	}
	for _, turn := range turns {
		var way string
		var transactions, events int
		if _, err := fmt.Sscan(strings.ReplaceAll(turn, ",", " "), &way, &transactions, &events); err != nil {
			return err
		}
		began := time.Now()
		for range transactions {
			err := pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) (err error) {
				for i := 0; i < events && err == nil; i++ {
					err = write(tx, way)
				}
				return err
			})
			if err != nil {
				return err
			}
		}
		fmt.Println("seconds", time.Since(began).Seconds())
	}
	return nil
}
