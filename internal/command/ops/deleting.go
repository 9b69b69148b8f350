package ops

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/verify"
)

// What recover and verify report about an application that deletes its outbox rows.

// deletingTables names the outbox tables whose rows the application deletes. The answer is only advice, so a failed
// query yields none.
func (a *App) deletingTables(ctx context.Context, conn *pgx.Conn, cfg *config.Config) []string {
	tables, err := a.tables(ctx, conn, cfg)
	if err != nil || len(tables) == 0 {
		return nil
	}
	names, _ := verify.DeletingTables(ctx, conn, cfg.Postgres.Slot, tables)
	return names
}

func DeletesRows(tables []string) string {
	return "the application deletes the rows of " + cli.SingleSpaced(strings.Join(tables, ", "))
}

func LostSlotText(tables []string) string {
	return DeletesRows(tables) + ", so a lost slot loses events: recover cannot publish deleted rows"
}

// IsUncomparable says that verify has found nothing wrong, and has proven nothing either.
func IsUncomparable(r *verify.Report, gaps []checkpoint.Gap) bool {
	return len(r.Deleting) > 0 && len(gaps) == 0 && !r.Wrong()
}

func (a *App) warnOfDeleting(ctx context.Context, conn *pgx.Conn, cfg *config.Config) {
	if tables := a.deletingTables(ctx, conn, cfg); len(tables) > 0 {
		a.Warn(LostSlotText(tables), "stop deleting rows in the application, and let retention.published delete them once they are in Kafka")
	}
}
