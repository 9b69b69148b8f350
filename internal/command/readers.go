package command

import (
	"context"
	"fmt"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/source/readers"
	"github.com/walpost/walpost/slot/catalog"
)

// Readers returns the session's slot or cursor, and the others that read the tables.
func (s *Session) Readers(ctx context.Context, tables []catalog.Table) (*readers.Group, error) {
	return readers.Find(ctx, s.Conn, s.Config.Postgres.Slot, s.Outbox.Template, tables)
}

// refuseRunningPeer stops a command from running a relay while that of another slot or cursor publishes the same events.
func (s *Session) refuseRunningPeer(ctx context.Context) error {
	selected, _ := s.Outbox.Select(ctx, s.Conn) // the relay reports what is wrong with them
	g, err := s.Readers(ctx, selected.Tables)
	if next := g.Successor(); next != nil && g.Own.Used && readers.Connected(ctx, s.Conn, next) {
		return &problem.Error{
			Code: cli.Decision, Err: fmt.Errorf("the relay of %s publishes the same events, so a relay of %s would duplicate them", next, &g.Own),
			Fix: problem.Plain("stop that relay, and run this again"),
		}
	}
	return err
}
