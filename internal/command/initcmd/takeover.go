package initcmd

import (
	"context"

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
