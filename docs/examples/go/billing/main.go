// Billing is a small service that consumes the events of orders: an invoice for
// each order that is placed, a payment for each that is paid. The effects would be
// wrong if an event had one twice: a second invoice, or twice the payment.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/outboxkafka"
)

const usage = "usage: billing run | billing invoices"

func main() {
	slog.SetLogLoggerLevel(slog.LevelWarn)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:])
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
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
	switch strings.Join(args, " ") {
	case "run":
		return consume(ctx, pool)
	case "invoices":
		return printInvoices(ctx, pool)
	}
	return errors.New(usage)
}

// The order's id is not unique here, so that a second invoice could be seen.
const createInvoices = `
create table if not exists invoices (
  id       bigint generated always as identity primary key,
  order_id text   not null,
  amount   bigint not null,
  paid     bigint not null default 0
)`

// keep is how long event ids are remembered. It must exceed the retention of both topic and outbox.
const keep = 30 * 24 * time.Hour

// consume applies events until ctx ends, or a record is not an event. The runner retries parked events and sweeps by itself.
func consume(ctx context.Context, pool *pgxpool.Pool) error {
	if _, err := pool.Exec(ctx, createInvoices); err != nil {
		return fmt.Errorf("create the table of invoices: %w", err)
	}
	fmt.Println("billing is running")
	sweepEvery, err := time.ParseDuration(cmp.Or(os.Getenv("SWEEP_SECONDS"), "3600") + "s")
	if err != nil {
		return fmt.Errorf("SWEEP_SECONDS: %w", err)
	}
	// Set FirstVersion to outbox.FirstAny unless this group will read the first event of each order.
	settings := outbox.ConsumerOptions{Observe: show}
	var sweep outbox.SweepPolicy
	if sweepEvery > 0 { // a rebuild needs both sweep and floor off
		settings.Floor = keep - time.Hour
		sweep = outbox.SweepPolicy{Processed: keep, Resolved: keep}
	}
	var handlers outbox.Handlers[pgx.Tx] // other types are ignored
	outbox.On(&handlers, "OrderPlaced", bill)
	outbox.On(&handlers, "OrderPaid", recordPayment)
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	err = outboxkafka.Run(ctx, pool, outboxkafka.Options{
		Brokers:    strings.Split(os.Getenv("KAFKA_BROKERS"), ","),
		Group:      "billing",
		Topics:     []string{"outbox.event.order"},
		Handlers:   &handlers,
		Consumer:   settings,
		Sweep:      sweep,
		SweepEvery: sweepEvery,
		NotAnEvent: func(_ context.Context, record kafka.Message, why error) error {
			if isTombstone(record) {
				return nil // skips the record
			}
			stop(why)
			return why
		},
	})
	if cause := context.Cause(ctx); errors.Is(cause, outbox.ErrNotAnEvent) {
		return cause
	}
	return err
}

// isTombstone reports whether a record only erases its key from a compacted topic, and carries no event.
func isTombstone(r kafka.Message) bool {
	hasID := slices.ContainsFunc(r.Headers, func(h kafka.Header) bool { return h.Key == "id" && len(h.Value) > 0 })
	return r.Key != nil && r.Value == nil && !hasID
}

// show prints what became of an event: for the quickstart, not for a service.
func show(r outbox.Result) {
	if r.Err == nil {
		fmt.Printf("order %s %s: %s\n", r.Message.AggregateID, r.Message.Type, r.Outcome)
	}
}

// Order is the payload of both events.
type Order struct{ Amount int64 }

// bill creates an order's invoice, in the transaction that also records the event as applied.
func bill(ctx context.Context, tx pgx.Tx, m outbox.Message, order Order) error {
	_, err := tx.Exec(ctx, `insert into invoices (order_id, amount) values ($1, $2)`, m.AggregateID, order.Amount)
	return err
}

// recordPayment adds a payment to its order's invoice.
func recordPayment(ctx context.Context, tx pgx.Tx, m outbox.Message, order Order) error {
	_, err := tx.Exec(ctx, `update invoices set paid = paid + $2 where order_id = $1`, m.AggregateID, order.Amount)
	return err
}

func printInvoices(ctx context.Context, pool *pgxpool.Pool) error {
	rows, err := pool.Query(ctx, `select order_id, amount, paid from invoices order by order_id::bigint, id`)
	if err != nil {
		return err
	}
	type invoice struct {
		OrderID      string
		Amount, Paid int64
	}
	invoices, err := pgx.CollectRows(rows, pgx.RowToStructByPos[invoice])
	if err != nil {
		return err
	}
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "order\tamount\tpaid")
	for _, i := range invoices {
		fmt.Fprintf(table, "%s\t%d\t%d\n", i.OrderID, i.Amount, i.Paid)
	}
	return table.Flush()
}
