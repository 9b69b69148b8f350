package source

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// CheckOwner refuses a slot that is for another outbox.
func CheckOwner(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []catalog.Table) error {
	_, err := OwnMark(ctx, conn, cfg, tables)
	return err
}

// OwnMark returns the stored mark of the slot's publication, or "". It refuses a slot as CheckOwner does. The script
// of init stores no mark, so its slot gets one that has only the time of the set-up.
func OwnMark(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []catalog.Table) (string, error) {
	mark, err := checkpoint.Publication(ctx, conn, cfg.Postgres.Slot)
	if errors.Is(err, checkpoint.ErrNoStore) {
		return "", nil
	}
	if err != nil {
		return "", pg.Describe(err)
	}
	if mark != "" {
		return mark, catalog.CheckOwner(ctx, conn, cfg.Postgres.Slot, mark, cfg.Postgres.Publication, tables)
	}
	c, err := checkpoint.Read(ctx, conn, cfg.Postgres.Slot)
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return "", pg.Describe(err)
	}
	if !c.Known() || c.Began == 0 {
		return "", nil
	}
	return new(catalog.Published).MarkAt(&catalog.Looked{LSN: c.Began, OldestXID: c.PublishedBefore}), nil
}

// ForgottenSource is for a command that finds no slot. It is an error if a cursor has the slot's name and the
// configuration names no source: the relay probably polls, and a new slot would only retain WAL.
func ForgottenSource(ctx context.Context, conn *pgx.Conn, cfg *config.Config) error {
	if cfg.Origin("source") != "default" {
		return nil
	}
	if cursor, err := checkpoint.ReadCursor(ctx, conn, cfg.Postgres.Slot+config.PollSuffix); err != nil || cursor == nil {
		return nil // a role that may not read the cursors goes on as without them
	}
	return cli.UsageError(fmt.Sprintf("%q has a polling cursor and no slot, and --source is not set", cfg.Postgres.Slot),
		"add --source poll, or --source slot if you are switching to a slot")
}
