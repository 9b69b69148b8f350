package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// heldReasons are those of a relay that cannot do what a command has asked for.
var heldReasons = []string{"standby_missing", "standby_behind", "kafka_unreachable", "kafka_refuses", "kafka_silent", sink.Unavailable, sink.NotKept}

// relayHeld names what the relay waits for: a standby, a fault of Kafka, or room in the quarantine. Nil: there is none, or the relay cannot be asked.
func (a *app) relayHeld(ctx context.Context, cfg *config.Config, conn *pgx.Conn) error {
	info, err := slot.Inspect(ctx, conn, cfg.Postgres.Slot)
	if err != nil {
		return nil
	}
	live := a.askRelay(ctx, cfg, info)
	if live == nil || !slices.Contains(heldReasons, text(live.Reason)) {
		return nil
	}
	if list := problemsOf(live.Findings()); len(list) > 0 {
		return list[0]
	}
	return nil
}

// notDone ends a command whose request no relay has carried out in time. held is the answer of relayHeld, and more is a hint for where there is none.
func notDone(what string, held error, more string) error {
	if held != nil {
		return &cli.Exit{Code: cli.Failure, Err: fmt.Errorf("%s: %w", what, held), HintText: cli.Hint(held) + "; the request stays"}
	}
	return &cli.Exit{Code: cli.Failure, Err: errors.New(what), HintText: "the request stays: a relay that runs or starts does it; " + more + `"walpost status" tells`}
}
