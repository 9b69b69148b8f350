package recipes

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

// createEffectsSQL has no unique key, so that a doubled effect is visible.
const createEffectsSQL = `
create table effects (
  n        bigint generated always as identity,
  event_id text not null,
  order_id text not null,
  version  bigint not null,
  payload  text)`

// consumer is an outboxkafka runner that adds a row to the table effects for each event.
type consumer struct {
	shop    *shop
	dsn     string              // a change takes effect at the next start
	options outboxkafka.Options // likewise
	stop    func()              // returns when the runner has left its group
}

func newConsumer(s *shop) *consumer {
	t := s.t
	conn := testkit.Connect(t, s.options.consumerDSN)
	tables := outbox.SchemaOptions{Parts: outbox.Consumption}
	_, err := outbox.Migrate(t.Context(), conn, outbox.MigrateOptions{SchemaOptions: tables})
	must.OK(t, err)
	testkit.ExecOn(t, conn, createEffectsSQL)
	must.OK(t, conn.Close(t.Context()))
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	return &consumer{
		shop: s,
		dsn:  s.options.consumerDSN,
		stop: func() {},
		options: outboxkafka.Options{
			Brokers:    s.kafka.Addr(),
			Group:      testkit.Unique("group"),
			Topics:     []string{s.topic},
			Handler:    recordEffect,
			Consumer:   outbox.ConsumerOptions{Name: s.options.consumer, Log: log},
			WatchEvery: 2 * time.Second,
			Log:        log,
		},
	}
}

func recordEffect(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
	_, err := tx.Exec(ctx, `insert into effects (event_id, order_id, version, payload) values ($1, $2, $3, left($4, 200))`,
		m.ID.String(), m.AggregateID, m.Version, string(m.Value))
	return err
}

// start starts the runner. The test fails if it returns an error.
func (c *consumer) start() {
	t := c.shop.t
	c.stop()
	pool, err := pgxpool.New(t.Context(), c.dsn)
	must.OK(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	options := c.options
	var running sync.WaitGroup
	running.Go(func() {
		err := outboxkafka.Run(ctx, pool, options)
		if err != nil && ctx.Err() == nil {
			t.Errorf("the consumer has stopped: %v", err)
		}
	})
	c.stop = sync.OnceFunc(func() {
		cancel()
		running.Wait()
		pool.Close()
	})
	t.Cleanup(c.stop)
}
