package initcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/slot"
)

// NeedsTakeover reports whether Debezium streams from the slot in the connector's file. A relay on a copy of that slot
// would publish beside it. The result is also true if the slot cannot be queried, because a takeover checks again.
func NeedsTakeover(ctx context.Context, a *command.App, cfg *config.Config) bool {
	var held bool
	err := a.Run(ctx, cfg, inspectSpec, func(s *command.Session) error {
		info, err := slot.Inspect(ctx, s.Conn, s.Connector.SlotName)
		held = err == nil && slot.Stranger(info) != nil && info.Database == s.ConnConfig.Database
		return err
	})
	return held || err != nil
}

// takeoverAfterInit returns the takeover that has init's settings, except its login, which is the owner's.
func takeoverAfterInit(a *command.App, cmd *cobra.Command, cfg *config.Config) string {
	next := "walpost debezium takeover " + shell.Quote(config.Mask(cfg.Debezium.Config, false))
	next += command.RepeatFlags(cmd, cmd.Root().PersistentFlags(), "dsn", "dsn-file") + a.SelectionFlags(cmd, cfg, cfg.Postgres.Slot)
	if cmd.Flags().Changed("snapshot") {
		next += " --snapshot " + cfg.Postgres.Snapshot
	}
	if len(cfg.Kafka.Brokers) == 0 {
		next += " --brokers HOST:9092"
	}
	if a.Connector.SlotDropOnStop && cfg.Postgres.Slot == a.Connector.SlotName { // other steps must come first
		next += " --plan"
	}
	return next
}
