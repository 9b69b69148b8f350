package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/verify"
)

// This file has what status, recover and verify say about an application that deletes its outbox rows.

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

func deletesRows(tables []string) string {
	return "the application deletes the rows of " + cli.SingleSpaced(strings.Join(tables, ", "))
}

func lostSlotText(tables []string) string {
	return deletesRows(tables) + ", so a lost slot loses events: recover cannot publish deleted rows"
}

// isUncomparable says that verify has found nothing wrong, and has proven nothing either.
func isUncomparable(r *verify.Report, gaps []checkpoint.Gap) bool {
	return len(r.Deleting) > 0 && len(gaps) == 0 && !r.Wrong()
}

// uncomparableText begins verify's sentence.
func uncomparableText(r *verify.Report) string {
	text := "verify cannot compare the outbox with Kafka, because " + deletesRows(r.Deleting)
	if r.Rowless > 0 {
		text += fmt.Sprintf(" (records without a row: %s)", thousands(r.Rowless))
	}
	return text
}

func (a *App) warnOfDeleting(ctx context.Context, conn *pgx.Conn, cfg *config.Config) {
	if tables := a.deletingTables(ctx, conn, cfg); len(tables) > 0 {
		a.warn(lostSlotText(tables), "stop deleting rows in the application, and let retention.published delete them once they are in Kafka")
	}
}
