package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/event"
	"github.com/walpost/walpost/internal/ops"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/rows"
)

func newKafkaOnlyCommand(a *app) *cobra.Command {
	var reason string
	var plan bool
	cmd := &cobra.Command{
		Use:   "kafka-only [flags]",
		Short: "List events that Kafka has but the database lost",
		Long: `After a restore, or a failover to a lagging standby, Kafka can have events whose
transactions the database has lost. walpost cannot retract them. This command lists them
so that you can compensate, with the lowest version that each aggregate's next event
must have.`,
		Example: `  walpost kafka-only
  walpost kafka-only -o json | jq -r '.list[].event_id'
  walpost kafka-only --close "refunded, ticket 4711"`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.kafkaOnly(cmd.Context(), reason, plan, a.printKafkaOnly)
		},
	}
	cmd.Flags().StringVar(&reason, "close", "", "mark the events as resolved, for this `reason`")
	cmd.Flags().BoolVar(&plan, "plan", false, "with --close: show what would happen without changing anything")
	return cmd
}

// kafkaOnly shows the events, or closes them if there is a reason.
func (a *App) kafkaOnly(ctx context.Context, reason string, plan bool, show func(checkpoint.KafkaOnlySummary, []checkpoint.KafkaOnly) error) error {
	cfg, err := a.Load(config.NeedPostgres)
	if err != nil {
		return err
	}
	if cfg.Postgres.Shares > 1 {
		shares, err := a.concerned(ctx, cfg, func(conn *pgx.Conn, share string) (bool, error) {
			sum, err := checkpoint.SumKafkaOnly(ctx, conn, share)
			return sum.Events > 0, err
		})
		if err != nil {
			return err
		}
		return a.inShares(shares, func() error { return a.kafkaOnly(ctx, reason, plan, show) })
	}
	conn, err := a.operatorConn(ctx, cfg, "kafka-only")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	list, err := a.compareKafkaOnly(ctx, conn, cfg)
	if errors.Is(err, checkpoint.ErrNoStore) {
		return &cli.Exit{Code: cli.Usage, Err: err, HintText: `"walpost init" makes the table; "walpost init --grant-relay ROLE" grants the privileges`}
	}
	if err != nil {
		return ops.Exit(err)
	}
	sum := checkpoint.KafkaOnlySummary{}
	for _, e := range list {
		sum.Events += e.Events
		if e.Uncertain {
			sum.Uncertain += e.Events
		}
	}
	switch {
	case sum.Events == 0:
		return a.say("no event is known to be in Kafka only")
	case reason != "":
		op := operation{reason: reason, plan: []string{fmt.Sprintf("note that %d events which only Kafka has are dealt with", sum.Events)}}
		if plan {
			return a.printSteps(op.plan)
		}
		return a.operate(ctx, conn, cfg.Postgres.Slot, op, func(ctx context.Context, _ string) (string, error) {
			if err := checkpoint.CloseKafkaOnly(ctx, conn, cfg.Postgres.Slot, reason); err != nil {
				return "", ops.Exit(pg.Describe(err))
			}
			return fmt.Sprintf("%d events are dealt with: %s", sum.Events, reason), nil
		})
	}
	return show(sum, list)
}

// compareKafkaOnly takes out what the database has after all, if this role may look.
func (a *App) compareKafkaOnly(ctx context.Context, conn *pgx.Conn, cfg *config.Config) ([]checkpoint.KafkaOnly, error) {
	list, err := checkpoint.ListKafkaOnly(ctx, conn, cfg.Postgres.Slot)
	if err != nil {
		return nil, err
	}
	var ids []string
	for _, e := range list {
		if e.Uncertain && e.Events == 1 {
			ids = append(ids, e.EventID)
		}
	}
	if len(ids) == 0 {
		return list, nil
	}
	tables, err := a.tables(ctx, conn, cfg)
	if err != nil {
		return nil, err
	}
	idColumn, err := a.idColumn(cfg)
	if err != nil {
		return nil, err
	}
	// What a sequence has given once, it may have given to another event since.
	if counted, err := rows.Counted(ctx, conn, tables, idColumn); err != nil || len(counted) > 0 {
		return list, err
	}
	known, certain, err := rows.Known(ctx, conn, cfg.Postgres.Slot, tables, idColumn, ids)
	if err != nil || !certain {
		return list, err
	}
	there := []string{}
	for id := range known {
		there = append(there, id)
	}
	if err := checkpoint.ComparedKafkaOnly(ctx, conn, cfg.Postgres.Slot, there); err != nil {
		return nil, err
	}
	return checkpoint.ListKafkaOnly(ctx, conn, cfg.Postgres.Slot)
}

// idColumn finds the column of the event's id.
func (a *App) idColumn(cfg *config.Config) (func(*decoder.Relation) string, error) {
	if a.connector != nil {
		return a.connector.Router.IDColumn, nil
	}
	if cfg.Messages() {
		return func(*decoder.Relation) string { return "" }, nil
	}
	mapper, err := event.NewMapper(rows.EventTables(cfg.Postgres.Tables))
	if err != nil {
		return nil, err
	}
	return rows.IDColumn(mapper), nil
}

// reportKafkaOnly is an event for scripts; or several that are not named.
type reportKafkaOnly struct {
	EventID   string    `json:"event_id"`
	Key       string    `json:"key"`
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	Offset    int64     `json:"offset"`
	Events    int64     `json:"events"` // above 1: the number of events from that offset on, which are not named one by one
	Time      time.Time `json:"time"`
	Uncertain bool      `json:"uncertain"` // not compared with the outbox table
}

// reportVersion is an aggregate whose versions would be given twice.
type reportVersion struct {
	Topic string `json:"topic"`
	Key   string `json:"key"`
	Next  int64  `json:"next_version"` // of the next event, at least
}

func reportVersions(list []checkpoint.KafkaOnly) []reportVersion {
	versions := []reportVersion{}
	known := make(map[[2]string]int)
	for _, e := range list {
		if e.Version <= 0 {
			continue
		}
		i, ok := known[[2]string{e.Topic, e.Key}]
		if !ok {
			i = len(versions)
			known[[2]string{e.Topic, e.Key}] = i
			versions = append(versions, reportVersion{Topic: e.Topic, Key: e.Key})
		}
		versions[i].Next = max(versions[i].Next, e.Version+1)
	}
	return versions
}

func (a *app) printKafkaOnly(sum checkpoint.KafkaOnlySummary, list []checkpoint.KafkaOnly) error {
	versions := reportVersions(list)
	if a.json() {
		out := make([]reportKafkaOnly, len(list))
		for i, e := range list {
			out[i] = reportKafkaOnly{e.EventID, e.Key, e.Topic, e.Partition, e.Offset, e.Events, e.Time.UTC(), e.Uncertain}
		}
		return cli.WriteJSON(a.stdout, struct {
			Events    int64             `json:"events"`
			Uncertain int64             `json:"uncertain"`
			List      []reportKafkaOnly `json:"list"`
			Versions  []reportVersion   `json:"versions"`
		}{sum.Events, sum.Uncertain, out, versions})
	}
	table := cli.NewTable(a.stdout)
	table.Row("TIME", "TOPIC", "PARTITION", "OFFSET", "KEY", "EVENT")
	for _, e := range list {
		id := cli.Printable([]byte(e.EventID))
		if e.EventID == "" {
			id = fmt.Sprintf("%d events from here on", e.Events)
		}
		if e.Uncertain {
			id += " (not compared with the table)"
		}
		table.Row(e.Time.UTC().Format(time.RFC3339), e.Topic, strconv.Itoa(int(e.Partition)), strconv.FormatInt(e.Offset, 10), cli.Printable([]byte(e.Key)), id)
	}
	if err := table.Flush(); err != nil {
		return err
	}
	if _, err := fmt.Fprintln(a.stdout, sum); err != nil || len(versions) == 0 {
		return err
	}
	fmt.Fprintln(a.stdout, "\nConsumers drop new events of these aggregates as stale, if their version is below this one:")
	table = cli.NewTable(a.stdout)
	table.Row("TOPIC", "KEY", "NEXT VERSION")
	for _, v := range versions {
		table.Row(v.Topic, cli.Printable([]byte(v.Key)), strconv.FormatInt(v.Next, 10))
	}
	return table.Flush()
}
