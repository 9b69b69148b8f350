package source

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/diagnosis"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Preflight has the checks of "walpost check" that depend on the source.
type Preflight interface {
	// NewCheckFacts returns facts that list the source's objects, with no check run yet.
	NewCheckFacts() diagnosis.CheckPostgresFacts
	// CheckServer checks that the server at the other end of conn can provide the source, and sets the outcomes in f.
	// It returns the server's system identifier and the slot, as far as there is one and the server tells.
	CheckServer(ctx context.Context, conn *pgx.Conn, at *pgx.ConnConfig, application string, f *diagnosis.CheckPostgresFacts) (systemID string, info *slot.Info)
	// CheckTables checks what the source needs of outbox tables that exist.
	CheckTables(ctx context.Context, conn *pgx.Conn, tables []catalog.Table) (warnings []*problem.Error, err error)
}

func (s slotSource) NewCheckFacts() diagnosis.CheckPostgresFacts {
	return diagnosis.CheckPostgresFacts{Source: diagnosis.SlotSource{}, Messages: s.cfg.Messages(), Objects: []diagnosis.CheckObject{
		{Kind: diagnosis.PublicationObject, Name: s.cfg.Postgres.Publication},
		{Kind: diagnosis.SlotObject, Name: s.name()},
	}}
}

func (c cursorSource) NewCheckFacts() diagnosis.CheckPostgresFacts {
	f := diagnosis.CheckPostgresFacts{Source: diagnosis.CursorSource{}}
	for _, share := range c.shares() {
		f.Objects = append(f.Objects, diagnosis.CheckObject{Kind: diagnosis.CursorObject, Name: share, Subject: share})
	}
	return f
}

func (s slotSource) CheckServer(ctx context.Context, conn *pgx.Conn, at *pgx.ConnConfig, application string, f *diagnosis.CheckPostgresFacts) (string, *slot.Info) {
	_, err := slot.CheckServer(ctx, conn)
	if err == nil {
		err = pg.CheckPlugin(ctx, conn)
	}
	f.Server = diagnosis.CheckOutcome{Ran: true, Err: err}
	info, err := s.Inspect(ctx, conn)
	if err != nil {
		i := slices.IndexFunc(f.Objects, func(o diagnosis.CheckObject) bool { return o.Kind == diagnosis.SlotObject })
		f.Objects[i].CheckOutcome = diagnosis.CheckOutcome{Ran: true, Err: err}
		return "", nil
	}
	if info.PassesOver() && !f.Messages {
		f.Server.Warnings = append(f.Server.Warnings, problem.New(info.PassesOverText(), info.PassesOverHint()))
	}
	f.WALLimit.Ran, f.Capacity.Ran = true, true
	if risk := info.IdleRisk(); risk != nil {
		f.WALLimit.Warnings = append(f.WALLimit.Warnings, risk)
	}
	if info.LimitBytes != nil {
		f.SlotLimit = config.Size(*info.LimitBytes).String()
	}
	if budget := s.cfg.Guard.WALBudget; budget > 0 {
		f.Budget = budget.String()
	}
	if !info.Exists {
		f.Capacity.Err = slot.CheckCapacity(ctx, conn)
	}
	f.Replication = checkReplication(ctx, pg.ReplicationConfig(at, application), info)
	if lacking := pg.CheckDefaultRole(ctx, conn); lacking != nil {
		f.Replication.Warnings = append(f.Replication.Warnings, lacking)
	}
	return info.SystemID, info
}

// checkReplication logs in and sends no replication command. No catalog shows this privilege on every managed service.
func checkReplication(ctx context.Context, at *pgconn.Config, info *slot.Info) diagnosis.CheckOutcome {
	conn, err := pg.ConnectReplication(ctx, at)
	switch {
	case err == nil:
		_ = conn.Close(ctx)
	case pg.SQLState(err) == pgerrcode.TooManyConnections && info.Active:
		return diagnosis.CheckOutcome{Ran: true, Warnings: []error{fmt.Errorf("the slot is streaming, but there is no spare connection: %w", err)}}
	}
	return diagnosis.CheckOutcome{Ran: true, Err: err}
}

func (cursorSource) CheckServer(ctx context.Context, conn *pgx.Conn, _ *pgx.ConnConfig, _ string, f *diagnosis.CheckPostgresFacts) (string, *slot.Info) {
	f.Server = diagnosis.CheckOutcome{Ran: true, Err: setup.CheckPolled(ctx, conn)}
	systemID, _ := poll.SystemID(ctx, conn) // it only completes the names of the ACLs
	return systemID, nil
}

func (slotSource) CheckTables(ctx context.Context, conn *pgx.Conn, tables []catalog.Table) ([]*problem.Error, error) {
	return setup.PartitionWarnings(ctx, conn, tables)
}

func (c cursorSource) CheckTables(ctx context.Context, conn *pgx.Conn, tables []catalog.Table) ([]*problem.Error, error) {
	return setup.MarkIndexWarnings(ctx, conn, tables[0], c.cfg.Postgres.MarkColumn)
}
