package main

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/ops"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// heldReasons are those of a relay that cannot do what a command has asked for.
var heldReasons = []string{"standby_missing", "standby_behind", "kafka_unreachable", "kafka_refuses", "kafka_silent", sink.Unavailable, sink.NotKept}

// relayHeld names what the relay waits for: a standby, a fault of Kafka, or room in the quarantine. Nil: there is none, or the relay cannot be asked.
func (a *App) relayHeld(ctx context.Context, cfg *config.Config, conn *pgx.Conn) error {
	info, err := slot.Inspect(ctx, conn, cfg.Postgres.Slot)
	if err != nil {
		return nil
	}
	live := a.askRelay(ctx, cfg, info)
	if live == nil || !slices.Contains(heldReasons, text(live.Reason)) {
		return nil
	}
	if list := ops.ProblemsOf(live.Findings()); len(list) > 0 {
		return list[0]
	}
	return nil
}
