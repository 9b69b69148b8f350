package ops

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/rows"
)

// "walpost kafka-only" lists and closes the events that Kafka has and the database has lost.

// KafkaOnly shows the events, or closes them if there is a reason.
func (a *App) KafkaOnly(ctx context.Context, reason string, plan bool, show func(checkpoint.KafkaOnlySummary, []checkpoint.KafkaOnly) error) error {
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
		return a.InShares(shares, func() error { return a.KafkaOnly(ctx, reason, plan, show) })
	}
	conn, err := a.operatorConn(ctx, cfg, "kafka-only")
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	list, err := a.compareKafkaOnly(ctx, conn, cfg)
	if errors.Is(err, checkpoint.ErrNoStore) {
		return &problem.Error{Code: cli.Usage, Err: err, HintText: `"walpost init" makes the table; "walpost init --grant-relay ROLE" grants the privileges`}
	}
	if err != nil {
		return Exit(err)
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
		return a.Say("no event is known to be in Kafka only")
	case reason != "":
		op := Operation{Reason: reason, Plan: []string{fmt.Sprintf("note that %d events which only Kafka has are dealt with", sum.Events)}}
		if plan {
			return a.PrintSteps(op.Plan)
		}
		return a.operate(ctx, conn, cfg.Postgres.Slot, op, func(ctx context.Context, _ string) (string, error) {
			if err := checkpoint.CloseKafkaOnly(ctx, conn, cfg.Postgres.Slot, reason); err != nil {
				return "", Exit(pg.Describe(err))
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
