package status

import (
	"context"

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
	conn, err := g.connect(ctx)
	if err != nil {
		return d, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	name := g.Config.Postgres.Slot
	left, _ := checkpoint.Read(ctx, conn, name) // the role may read neither it nor the gaps
	d.Gaps, _ = checkpoint.OpenGaps(ctx, conn, name)
	d.Pending, d.Slot, err = g.source().Unusable(ctx, conn)
	d.Pending = d.Pending || relay.InDoubt(left) != nil
	return d, err
}
