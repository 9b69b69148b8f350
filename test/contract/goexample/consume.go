package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walpost/walpost/outbox"
)

func connect(ctx context.Context) (*pgx.Conn, error) {
	return pgx.Connect(ctx, os.Getenv("DATABASE_URL"))
}

// keep is how long event ids are remembered. It must exceed the retention of both topic and outbox.
const keep = 30 * 24 * time.Hour

// consume applies records, one transaction and one offset each, until ctx ends or a record is not an event.
func consume(ctx context.Context, broken mistake) error {
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer pool.Close()
	sweepEvery, err := time.ParseDuration(cmp.Or(os.Getenv("SWEEP_SECONDS"), "3600") + "s")
	if err != nil {
		return fmt.Errorf("SWEEP_SECONDS: %w", err)
	}
	var handlers outbox.Handlers[pgx.Tx]
	outbox.On(&handlers, "Deposited", updateView)
	outbox.On(&handlers, "", updateView) // a record without a type counts as a deposit, the bank's only event
	settings := outbox.ConsumerOptions{Name: os.Getenv("CONSUMER"), Handlers: &handlers}
	if sweepEvery > 0 { // a rebuild needs both sweep and floor off
		settings.Floor = keep - time.Hour
	}
	if broken == gapsIgnored {
		settings.Versions = outbox.IgnoreVersions
		settings.FirstVersion = outbox.FirstOne // stores the positions that a correct consumer of this name needs
	}
	consumer, err := outbox.NewConsumer(pool, settings)
	if err != nil {
		return err
	}
	if err := consumer.Join(ctx, os.Getenv("CONSUMER")); err != nil {
		return err
	}
	go maintain(ctx, consumer, handlers.Handle, sweepEvery)
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BROKERS"), ",")...),
		kgo.ConsumerGroup(os.Getenv("CONSUMER")),
		kgo.ConsumeTopics(os.Getenv("TOPIC")),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.DisableAutoCommit(),
		// A partition is not given away in the middle of a record.
		kgo.BlockRebalanceOnPoll(),
	)
	if err != nil {
		return err
	}
	defer client.CloseAllowingRebalance()
	for {
		client.AllowRebalance()
		fetches := client.PollRecords(ctx, 1)
		if ctx.Err() != nil {
			return nil
		}
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("read Kafka: %w", err)
		}
		for _, record := range fetches.Records() {
			if broken == offsetFirst {
				if err := client.CommitRecords(ctx, record); err != nil {
					return err
				}
			}
			for {
				err := process(ctx, pool, consumer, handlers.Handle, record, broken)
				if ctx.Err() != nil {
					return nil
				}
				if err == nil {
					break
				}
				if errors.Is(err, outbox.ErrNotAnEvent) {
					return err
				}
				slog.Warn("tried again", "err", err)
				time.Sleep(100 * time.Millisecond)
			}
			if err := client.CommitRecords(ctx, record); err != nil && ctx.Err() == nil {
				return fmt.Errorf("commit the offset: %w", err)
			}
		}
	}
}

// maintain retries parked events and sweeps, until ctx ends. An interval of 0 turns the sweep off.
func maintain(ctx context.Context, consumer *outbox.Consumer, apply outbox.Handler, sweepEvery time.Duration) {
	retries := time.Tick(5 * time.Second)
	sweeps := time.Tick(sweepEvery)
	for {
		var err error
		select {
		case <-ctx.Done():
			return
		case <-retries:
			_, err = consumer.Retry(ctx, apply)
		case <-sweeps:
			_, err = consumer.Sweep(ctx, outbox.SweepPolicy{Processed: keep, Resolved: keep}, false)
		}
		if err != nil && ctx.Err() == nil {
			slog.Warn("a retry or sweep failed", "err", err)
		}
	}
}

func process(ctx context.Context, pool *pgxpool.Pool, consumer *outbox.Consumer, apply outbox.Handler, record *kgo.Record, broken mistake) error {
	if isTombstone(record) {
		return nil
	}
	m, err := outbox.Parse(outbox.Record{
		Topic: record.Topic, Partition: record.Partition, Offset: record.Offset,
		Key: record.Key, Value: record.Value, Time: record.Timestamp,
	}, headers(record))
	if err != nil {
		return err
	}
	switch broken {
	case noDedup:
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error { return apply(ctx, tx, m) })
	case dedupApart:
		tag, err := pool.Exec(ctx, `insert into processed_events (consumer, event_id) values ($1, $2) on conflict do nothing`,
			os.Getenv("CONSUMER"), m.ID.String())
		if err != nil || tag.RowsAffected() == 0 {
			return err
		}
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error { return apply(ctx, tx, m) })
	}
	_, err = consumer.Process(ctx, m, apply)
	return err
}

// isTombstone reports whether a record only erases its key from a compacted topic, and carries no event.
func isTombstone(r *kgo.Record) bool {
	hasID := slices.ContainsFunc(r.Headers, func(h kgo.RecordHeader) bool { return h.Key == "id" && len(h.Value) > 0 })
	return r.Key != nil && r.Value == nil && !hasID
}

func headers(record *kgo.Record) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		for _, h := range record.Headers {
			if !yield(h.Key, h.Value) {
				return
			}
		}
	}
}

// depositPayload is the payload of the event Deposited.
type depositPayload struct{ Amount int64 }

// updateView is the effect of a deposit.
func updateView(ctx context.Context, tx pgx.Tx, m outbox.Message, deposited depositPayload) error {
	_, err := tx.Exec(ctx, `insert into account_view as v (id, balance, events) values ($1, $2, 1)
		on conflict (id) do update set balance = v.balance + excluded.balance, events = v.events + 1`, m.AggregateID, deposited.Amount)
	return err
}
