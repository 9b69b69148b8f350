package status

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/source/readers"
	"github.com/walpost/walpost/slot"
)

// queryReaders adds the findings about other slots and cursors of the same tables.
func queryReaders(ctx context.Context, conn *pgx.Conn, f *diagnose.Facts) error {
	g, err := readers.Find(ctx, conn, f.Name, "", f.Tables)
	own := &g.Own
	peers := g.Peers()
	for _, r := range g.Others {
		drop := walpost.SlotDropWhy.With("replaced").For(g.Flags(r))
		switch {
		case !r.Exists:
		case !g.Known && f.Serving == nil && f.Cursor == nil && (f.Slot == nil || !f.Slot.Exists):
			f.Serving = new(health.NewFinding(health.WrongSlot, fmt.Sprintf("%s has never existed, and %s already serves these tables", own, r),
				problem.Do("correct the configuration to %s; run %q only to replace that reader or to add a second one", g.Flags(r), walpost.Init)))
		case !own.Active: // either of two idle readers may be the one to keep
		case !r.Used:
			f.Notes = append(f.Notes, health.NewFinding(health.UnusedReader, fmt.Sprintf("%s also reads these tables, and no relay has used it yet", r),
				problem.If("it was created by mistake", "run %q", drop)))
		case !slices.Contains(peers, r):
		case readers.Connected(ctx, conn, r):
			f.Found = append(f.Found, health.NewFinding(health.DuplicateReader, fmt.Sprintf("the relay of %s publishes the same tables to the same topics", r), ""))
		case !r.Active && !r.Quarantined: // quarantined events are reported as stranded
			f.Found = append(f.Found, health.NewFinding(health.AbandonedReader, fmt.Sprintf("%s has published the same tables, and has no relay", r),
				problem.Describe("it retains WAL or outbox rows until you run %q", drop)).WithCommand(drop))
			if r.Polls() {
				f.Found[len(f.Found)-1].Role = health.ByOwner
			}
		}
	}
	return err
}

// queryConnectorSlot sets Facts.Takeover if the relay's slot is idle while Debezium reads the one in the connector's file.
func (g *Gatherer) queryConnectorSlot(ctx context.Context, conn *pgx.Conn, f *diagnose.Facts) error {
	file := g.Config.Debezium.Config
	if file == "" || g.Outbox.ConnectorSlot == f.Name || f.Slot == nil || f.Slot.Active {
		return nil
	}
	original, err := slot.Inspect(ctx, conn, g.Outbox.ConnectorSlot)
	if err == nil && slot.Stranger(original) != nil && original.Database == f.Slot.Database {
		f.Takeover = new(walpost.TakeoverCopy.With(config.Mask(file, false), f.Name))
	}
	return err
}

// peerCoversOlderRows reports whether the first relay will find that the older rows need no snapshot, as in a switch of source.
func (g *Gatherer) peerCoversOlderRows(ctx context.Context, conn *pgx.Conn, f *diagnose.Facts) bool {
	group, err := readers.Find(ctx, conn, f.Name, g.Outbox.Template, f.Tables)
	group.Own.Cluster = f.Kafka.Cluster
	return err == nil && f.Kafka.Cluster != "" && slices.ContainsFunc(group.Peers(), group.CoversOlderRows)
}
