package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

// createEffectsSQL creates the handler's table. It has no key, so that a doubled effect is stored and counted.
const createEffectsSQL = `create table effects (event_id uuid, aggregate_id text, version bigint)`

// countFaultyEffectsSQL counts the events that have no effect or several.
const countFaultyEffectsSQL = `
select count(*)
  from outbox_events
  left join (select event_id, count(*) as copies from effects group by event_id) e using (event_id)
 where copies is distinct from 1`

// effectConsumer runs package outboxkafka with its defaults, and notes when each effect's commit has returned.
type effectConsumer struct {
	mu        sync.Mutex
	committed map[uuid.UUID]time.Time
}

func newEffectConsumer() *effectConsumer {
	return &effectConsumer{committed: map[uuid.UUID]time.Time{}}
}

// run consumes effectTopic until the context ends.
func (c *effectConsumer) run(ctx context.Context, dsn string, brokers []string) error {
	config, err := pgxpool.ParseConfig(dsn)
	if err != nil {
		return err
	}
	config.MaxConns = partitions + 2
	config.MinConns = config.MaxConns // no measured event waits for a new connection
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return err
	}
	defer pool.Close()
	return outboxkafka.Run(ctx, pool, outboxkafka.Options{
		Brokers:  brokers,
		Group:    "bench",
		Topics:   []string{effectTopic},
		Handler:  handle,
		Consumer: outbox.ConsumerOptions{Observe: c.observe},
		Log:      slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn})),
	})
}

func (c *effectConsumer) observe(r outbox.Result) {
	if r.Outcome != outbox.Applied {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.committed[r.Message.ID] = time.Now()
}

// await waits until that many events have been applied in all.
func (c *effectConsumer) await(ctx context.Context, events int) error {
	return testkit.AwaitFor(ctx, patience, 20*time.Millisecond, fmt.Sprint(events, " effects"), func() (bool, error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		return len(c.committed) >= events, nil
	})
}

// waits returns the sorted milliseconds from insert to effect for the events of one type.
func (c *effectConsumer) waits(ctx context.Context, conn *pgx.Conn, eventType string) ([]float64, error) {
	rows, err := conn.Query(ctx, "select event_id, occurred_at from outbox_events where event_type = $1", eventType)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	var id uuid.UUID
	var inserted time.Time
	var waits []float64
	_, err = pgx.ForEachRow(rows, []any{&id, &inserted}, func() error {
		committed, found := c.committed[id]
		if !found {
			return fmt.Errorf("event %s has no effect", id)
		}
		waits = append(waits, millis(committed.Sub(inserted)))
		return nil
	})
	slices.Sort(waits)
	return waits, err
}
