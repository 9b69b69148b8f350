package source

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// CheckOwner refuses a slot that is for another outbox.
func CheckOwner(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []slot.Table) error {
	mark, err := checkpoint.Publication(ctx, conn, cfg.Postgres.Slot)
	if errors.Is(err, checkpoint.ErrNoStore) {
		return nil
	}
	if err != nil {
		return pg.Describe(err)
	}
	return slot.CheckOwner(ctx, conn, cfg.Postgres.Slot, mark, cfg.Postgres.Publication, tables)
}
