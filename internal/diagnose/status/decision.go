package status

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/slot"
)

// Decision is the state of a database whose relay has stopped for an operator's decision.
type Decision struct {
	// Pending says that a new relay would certainly stop again.
	Pending bool
	Slot    *slot.Info // nil with polling
	Gaps    []checkpoint.Gap
}

// Decision is much cheaper than Gather, because it is asked every few seconds.
func (g *Gatherer) Decision(ctx context.Context) (d Decision, err error) {
	name := g.Config.Postgres.Slot
	err = g.withConn(ctx, func(conn *pgx.Conn) (err error) {
		if left, err := checkpoint.Read(ctx, conn, name); err == nil {
			d.Pending = relay.InDoubt(left) != nil
		}
		d.Gaps, _ = checkpoint.OpenGaps(ctx, conn, name) // the role may not read them
		var unusable bool
		unusable, d.Slot, err = g.source().Unusable(ctx, conn)
		d.Pending = d.Pending || unusable
		return err
	})
	return d, err
}
