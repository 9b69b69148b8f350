package main

import (
	"context"

	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/topology"
)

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
	if err := topology.RefuseCopy(ctx, kafka, r.conn, r.cfg.Postgres.Slot, r.left); err != nil {
		return &cli.Exit{Code: cli.Decision, Err: err, HintText: "to publish from this database all the same, name the topic with --to-topic; " + cli.Hint(err)}
	}
	return nil
}
