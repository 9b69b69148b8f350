package check

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// newFacts returns facts that list the source's objects, with no check run yet.
func newFacts(cfg *config.Config) PostgresFacts {
	if cfg.Source != config.SourcePoll {
		return PostgresFacts{Messages: cfg.Messages(), Objects: []Object{
			{Kind: PublicationObject, Name: cfg.Postgres.Publication},
			{Kind: SlotObject, Name: cfg.Postgres.Slot},
		}}
	}
	f := PostgresFacts{Polls: true}
	for _, share := range checkpoint.Shares(cfg.Postgres.Slot, cfg.Postgres.Shares) {
		f.Objects = append(f.Objects, Object{Kind: CursorObject, Name: share, Subject: share})
	}
	return f
}

// checkSlotServer checks that the server can provide a slot. It returns the system identifier and the slot, if it can read them.
func (d *database) checkSlotServer(ctx context.Context) (string, *slot.Info) {
	conn, f := d.conn, &d.facts
	_, err := slot.CheckServer(ctx, conn)
	if err == nil {
		err = pg.CheckPlugin(ctx, conn)
	}
	f.Server = Outcome{Ran: true, Err: err}
	info, err := d.source.Inspect(ctx, conn)
	if err != nil {
		i := slices.IndexFunc(f.Objects, func(o Object) bool { return o.Kind == SlotObject })
		f.Objects[i].Outcome = Outcome{Ran: true, Err: err}
		return "", nil
	}
	if info.PassesOver() && !f.Messages {
		f.Server.Warnings = append(f.Server.Warnings, problem.New(info.PassesOverText(), info.PassesOverHint()))
	}
	f.WALLimit.Ran, f.Capacity.Ran = true, true
	f.WALLimit.Warn(info.IdleRisk())
	if info.LimitBytes != nil {
		f.SlotLimit = config.Size(*info.LimitBytes).String()
	}
	if budget := d.cfg.Guard.WALBudget; budget > 0 {
		f.Budget = budget.String()
	}
	if !info.Exists {
		f.Capacity.Err = slot.CheckCapacity(ctx, conn)
	}
	f.Replication = checkReplication(ctx, pg.ReplicationConfig(d.hosts.Config(), application), info)
	if lacking := pg.CheckDefaultRole(ctx, conn); lacking != nil {
		f.Replication.Warnings = append(f.Replication.Warnings, lacking)
	}
	return info.SystemID, info
}

// checkReplication logs in and sends no replication command. No catalog shows this privilege on every managed service.
func checkReplication(ctx context.Context, at *pgconn.Config, info *slot.Info) Outcome {
	conn, err := pg.ConnectReplication(ctx, at)
	switch {
	case err == nil:
		_ = conn.Close(ctx)
	case pg.SQLState(err) == pgerrcode.TooManyConnections && info.Active:
		return Outcome{Ran: true, Warnings: []error{fmt.Errorf("the slot is streaming, but there is no spare connection: %w", err)}}
	}
	return Outcome{Ran: true, Err: err}
}
