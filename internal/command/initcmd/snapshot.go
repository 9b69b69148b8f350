package initcmd

import (
	"context"
	"errors"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/slot"
)

// refuseOmittingSnapshot keeps init from creating a connector's first slot if the relay would refuse its snapshot.
func refuseOmittingSnapshot(ctx context.Context, a *command.App, cfg *config.Config, opt setup.Desired) error {
	if a.Connector == nil || opt.OlderRows != setup.SnapshotFirst {
		return nil
	}
	return a.Run(ctx, cfg, inspectSpec, func(s *command.Session) error {
		beyond, err := s.Outbox.Beyond(ctx, s.Conn)
		if err != nil || len(beyond.InSnapshot) == 0 {
			return err
		}
		info, err := slot.Inspect(ctx, s.Conn, cfg.Postgres.Slot)
		if err != nil || info.Exists {
			return err
		}
		stored, err := checkpoint.Read(ctx, s.Conn, cfg.Postgres.Slot)
		if err != nil && !errors.Is(err, checkpoint.ErrNoStore) || stored != nil && stored.LSN > 0 { // a lost slot gets a backfill
			return err
		}
		return beyond.CheckSnapshot(ctx, s.Conn, opt.Tables)
	})
}

// relayAsksAboutSnapshot reports whether a connector's relay will ask if the rows older than its slot were published:
// neither a checkpoint nor Debezium's offsets show that. It is false while the slot is in use, or cannot be queried.
func relayAsksAboutSnapshot(ctx context.Context, s *command.Session) bool {
	cfg, mode := s.Config, s.Outbox.SnapshotMode
	if cfg.Origin("postgres.snapshot") != "default" || mode != "initial" && mode != "when_needed" {
		return false
	}
	for _, name := range []string{cfg.Postgres.Slot, s.Connector.SlotName} { // a takeover asks for itself
		if info, err := slot.Inspect(ctx, s.Conn, name); err != nil || info.Active {
			return false
		}
	}
	stored, err := checkpoint.Read(ctx, s.Conn, cfg.Postgres.Slot)
	if err != nil || stored != nil && (stored.LSN > 0 || stored.Snapshot == checkpoint.SnapshotBegun || stored.Snapshot == checkpoint.SnapshotDelivered) {
		return false
	}
	published, _, _ := s.Outbox.Predecessor.PublishedOlder(ctx, s.Conn)
	return !published
}
