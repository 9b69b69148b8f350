package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/walpost/walpost/internal/testkit/must"
	service "github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

// consumerVariable says that this process is a consumer, and which one.
const consumerVariable = "WALPOST_E2E_CONSUMER"

// consumerJob is what such a process is told.
type consumerJob struct {
	DSN, Topic, Group string
	Brokers           []string
}

// consumerProcess is what the test binary does when it was started as a consumer.
func consumerProcess() int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := runConsumer(ctx); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

func runConsumer(ctx context.Context) error {
	var job consumerJob
	if err := json.Unmarshal([]byte(os.Getenv(consumerVariable)), &job); err != nil {
		return err
	}
	pool, err := pgxpool.New(ctx, job.DSN)
	if err != nil {
		return err
	}
	defer pool.Close()
	return outboxkafka.Run(ctx, pool, outboxkafka.Options{
		Brokers: job.Brokers, Group: job.Group, Topics: []string{job.Topic},
		Handler: takeEffect,
		// Soon enough that there is something to commit, and late enough that a kill
		// leaves events that were applied and are read again.
		CommitEvery:    500 * time.Millisecond,
		SessionTimeout: 6 * time.Second, // the least that brokers take
		Log:            slog.New(slog.NewTextHandler(os.Stderr, nil)),
	})
}

func takeEffect(ctx context.Context, tx pgx.Tx, m service.Message) error {
	_, err := tx.Exec(ctx, `insert into effects (event_id, aggregate_id, version) values ($1::uuid, $2, $3)`, m.ID.String(), m.AggregateID, m.Version)
	return err
}

// consume starts a consumer process. It is run and watched as a relay is, and killed when the test ends.
func (a *application) consume() *relay {
	a.t.Helper()
	job, err := json.Marshal(consumerJob{DSN: a.dsn, Topic: a.topic("order"), Group: a.prefix, Brokers: a.brokers})
	must.OK(a.t, err)
	return a.startCommand(os.Args[0], nil, []string{consumerVariable + "=" + string(job)})
}

func (a *application) killConsumer(c *relay) {
	a.t.Helper()
	if c.kill(); c.Err() == nil {
		a.t.Error("a consumer ended well before it was killed")
	}
}
