package source

import (
	"cmp"
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/slot/catalog"
)

// CheckCursor says why a relay with this configuration would not begin to poll.
func CheckCursor(ctx context.Context, conn *pgx.Conn, cfg *config.Config) error {
	name := cfg.Postgres.Slot
	err := poll.Check(ctx, conn, poll.Options{Cursor: name, Table: tables.Polled(cfg), Marks: cfg.Postgres.MarkColumn, Fits: tables.Own(cfg).CheckTable, Roles: RolesOf(cfg)})
	if err != nil {
		return err
	}
	return checkDoubt(ctx, conn, name)
}

// checkDoubt is an error where the database may be a copy. A relay finds that out when it has taken the lease, and ends with it.
func checkDoubt(ctx context.Context, conn *pgx.Conn, name string) error {
	left, err := checkpoint.Read(ctx, conn, name)
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return pg.Describe(err)
	}
	return relay.InDoubt(left)
}

// MarksOf are the marks of the rows that are polled; empty: they have none.
func MarksOf(cfg *config.Config) checkpoint.Marks {
	if cfg.Postgres.MarkColumn == "" {
		return checkpoint.Marks{}
	}
	t := tables.Polled(cfg)
	return checkpoint.Marks{Table: pg.QuoteQualified(t.Schema, t.Name), Column: pg.QuoteIdent(cfg.Postgres.MarkColumn)}
}

// RolesOf finds the roles of a polled table's columns. Without an aggregate id, the id divides the rows into shares.
func RolesOf(cfg *config.Config) poll.FindRoles {
	return func(def *catalog.Definition) (r poll.Roles) {
		polled := *def
		polled.Generated = nil // polling does not publish them
		if plan := rows.PlanOf(cfg, &polled); plan != nil {
			r.ID = plan.Columns().ID
			r.Key = cmp.Or(plan.Columns().AggregateID, r.ID)
		}
		if plan := rows.PlanOf(cfg, def); plan != nil {
			r.Payload = plan.Columns().Payload
		}
		return r
	}
}

// shares returns the names of the cursor's shares. A cursor without shares is its only one.
func (c cursorSource) shares() []string { return checkpoint.Shares(c.name(), c.cfg.Postgres.Shares) }
