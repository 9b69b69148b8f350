package tablecheck

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/record/mapping"
	"github.com/walpost/walpost/slot/catalog"
)

// Warnings lists what works but is probably not intended in walpost's own mapping of the outbox tables. These
// are no errors: not every consumer reads ids and headers.
func Warnings(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []catalog.Table) (list []*problem.Error) {
	warned := make(map[string]bool)
	hasOldRelay := false
	defs := readableTables(ctx, conn, tables)
	hasOpenRows := len(defs) > 0 && olderRowsAreOpen(ctx, conn, cfg, defs[0]) // several tables share a slot, and a cursor has only one
	for _, def := range defs {
		first := len(list)
		t, _ := cfg.Postgres.Table(def.Schema, def.Name)
		var older []*problem.Error
		if hasOpenRows {
			older = olderRowsWarnings(ctx, conn, cfg, def)
		}
		hasOldRelay = hasOldRelay || len(older) > 0
		list = slices.Concat(list, MappingWarnings(ctx, conn, cfg, def), older, deletionWarnings(ctx, conn, cfg, def))
		list = append(list[:first], OncePerEntry(warned, t, list[first:])...)
	}
	if hasOldRelay {
		if order := mapping.GuessOrder(ctx, conn, cfg, tables); order != "" {
			list = append(list, tableProblem("the outbox has no sequence column, so a snapshot can send the rows that the old relay has retried or claimed after newer ones",
				"set postgres.snapshot_order: "+config.YAMLText(order)+"; "+mapping.OrderCaveat))
		}
	}
	counts, _ := CountUpdates(ctx, conn, cfg, tables)
	if updated := UpdateWarning(ctx, conn, counts); updated != nil {
		list = append(list, updated)
	}
	return append(list, UnsentIndexWarnings(ctx, conn, cfg, tables)...)
}

// OncePerEntry removes the warnings about a table that were given for another table of the same pattern, and adds the rest
// to warned.
func OncePerEntry(warned map[string]bool, t config.Table, warnings []*problem.Error) []*problem.Error {
	return slices.DeleteFunc(warnings, func(w *problem.Error) bool {
		key := strings.ReplaceAll(w.Text, t.String(), t.EntryName())
		repeated := warned[key]
		warned[key] = true
		return repeated
	})
}
