// Franz is a consumer of the events of orders on franz-go: it keeps a history of
// each order.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/walpost/walpost/outbox"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// The event's id is not unique here, so that a second effect could be seen.
const createHistory = `
create table if not exists history (
  n        bigint generated always as identity primary key,
  event_id uuid   not null,
  order_id text   not null,
  version  bigint not null,
  what     text   not null
)`

// keep is how long event ids are remembered. It must exceed the retention of both topic and outbox.
const keep = 30 * 24 * time.Hour

func run(ctx context.Context) error {
	for _, name := range []string{"DATABASE_URL", "KAFKA_BROKERS"} {
		if os.Getenv(name) == "" {
			return errors.New(name + " is not set")
		}
	}
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer pool.Close()
	if _, err := pool.Exec(ctx, createHistory); err != nil {
		return fmt.Errorf("create the history: %w", err)
	}
	sweepEvery, err := time.ParseDuration(cmp.Or(os.Getenv("SWEEP_SECONDS"), "3600") + "s")
	if err != nil {
		return fmt.Errorf("SWEEP_SECONDS: %w", err)
	}
	handlers := newHandlers()
	// Set FirstVersion to outbox.FirstAny unless this group will read the first event of each order.
	settings := outbox.ConsumerOptions{Name: "history", Handlers: handlers, HandlerTimeout: handlerTimeout}
	if sweepEvery > 0 { // a rebuild needs both sweep and floor off
		settings.Floor = keep - time.Hour
	}
	consumer, err := outbox.NewConsumer(pool, settings)
	if err != nil {
		return err
	}
	w, err := newWorker(options{
		brokers:  strings.Split(os.Getenv("KAFKA_BROKERS"), ","),
		group:    "history",
		topics:   []string{"outbox.event.order"},
		consumer: consumer,
		handler:  handlers.Handle,
		log:      slog.Default(),
	})
	if err != nil {
		return err
	}
	go sweep(ctx, consumer, sweepEvery)
	return w.run(ctx)
}

// sweep forgets old event ids at an interval, until ctx ends. An interval of 0 turns it off.
func sweep(ctx context.Context, consumer *outbox.Consumer, interval time.Duration) {
	ticks := time.Tick(interval)
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticks:
			_, err := consumer.Sweep(ctx, outbox.SweepPolicy{Processed: keep, Resolved: keep}, false)
			if err != nil && ctx.Err() == nil {
				slog.Warn("the sweep failed", "err", err)
			}
		}
	}
}

// newHandlers returns the handlers by type. Other types only advance their aggregate's version.
func newHandlers() *outbox.Handlers[pgx.Tx] {
	var handlers outbox.Handlers[pgx.Tx]
	for _, eventType := range []string{"OrderPlaced", "OrderPaid", "OrderMoved"} {
		outbox.On(&handlers, eventType, note)
	}
	return &handlers
}

// note adds an event to its order's history. It needs no payload.
func note(ctx context.Context, tx pgx.Tx, m outbox.Message, _ struct{}) error {
	_, err := tx.Exec(ctx, `insert into history (event_id, order_id, version, what) values ($1::uuid, $2, $3, $4)`,
		m.ID.String(), m.AggregateID, m.Version, m.Type)
	return err
}
