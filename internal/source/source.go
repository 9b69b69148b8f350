package source

import (
	"github.com/walpost/walpost/internal/config"
)

// Source is a replication slot or a polling cursor. It has no state of its own: the caller supplies the connection.
type Source interface {
	Position
	Commands
	Hints
	Status
	Failover
}

// Of returns the source of a configuration. With shares, the configuration of one share gives that share's cursor.
func Of(cfg *config.Config) Source {
	if cfg.Source == config.SourcePoll {
		return cursorSource{cfg}
	}
	return slotSource{cfg}
}

// slotSource is a replication slot, for the rows of outbox tables or for logical messages.
type slotSource struct{ cfg *config.Config }

func (s slotSource) name() string { return s.cfg.Postgres.Slot }

// cursorSource is a row of walpost.poll_cursor.
type cursorSource struct{ cfg *config.Config }

func (c cursorSource) name() string { return c.cfg.Postgres.Slot }
