package ops

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/topology"
)

// refuseClone is an error if a relay has marked the database as a possible clone, or if the original's relay is
// streaming from another server. A clone has no slot, so this comes before any advice on a missing slot.
func (a *App) refuseClone(ctx context.Context, conn *pgx.Conn, cfg *config.Config) error {
	stored, err := checkpoint.Read(ctx, conn, cfg.Postgres.Slot)
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return Exit(pg.Describe(err))
	}
	clone := relay.InDoubt(stored)
	if clone == nil && stored != nil && cfg.Sink == config.SinkKafka && len(cfg.Kafka.Brokers) > 0 {
		kafka, err := a.kafkaToAsk(cfg)
		if err != nil {
			return err
		}
		defer kafka.CloseIdle()
		clone = topology.RefuseCopy(ctx, kafka, conn, cfg.Postgres.Slot, stored)
	}
	if clone != nil {
		return &problem.Error{Code: cli.Decision, Err: clone}
	}
	return nil
}
