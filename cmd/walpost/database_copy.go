package main

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/wire"
)

// refuseInDoubt is an error while no relay starts on this database, because it may be a copy. Else it gives
// the checkpoint; nil: there is none, or it cannot be read.
func refuseInDoubt(ctx context.Context, conn *pgx.Conn, cfg *config.Config) (*checkpoint.Checkpoint, error) {
	left, _ := checkpoint.Read(ctx, conn, cfg.Postgres.Slot)
	if err := relay.InDoubt(left); err != nil {
		return nil, &cli.Exit{Code: cli.Decision, Err: err}
	}
	return left, nil
}

// refuseCopy keeps a copy on which no relay has run yet from publishing to the topics of its original.
func (r *replaying) refuseCopy(ctx context.Context) error {
	if r.sel.ToTopic != "" {
		return nil // the operator has said where the events go
	}
	kafka, err := r.app.kafkaToAsk(r.cfg)
	if err != nil {
		return err
	}
	defer kafka.CloseIdle()
	if err := wire.RefuseCopy(ctx, kafka, r.conn, r.cfg.Postgres.Slot, r.left); err != nil {
		return &cli.Exit{Code: cli.Decision, Err: err, HintText: "to publish from this database all the same, name the topic with --to-topic; " + cli.Hint(err)}
	}
	return nil
}
