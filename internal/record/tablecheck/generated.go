package tablecheck

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/record/mapping"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/slot/catalog"
)

// generatedNotes reports the unpublished generated columns that a table's mapping does not require, but would send.
// A column that the table's entry ignores is left out on purpose.
func generatedNotes(cfg *config.Config, def *catalog.Definition) (list []*catalog.Error) {
	if len(def.Generated) == 0 || publishedPlan(cfg, def) == nil { // other checks report a table that does not fit
		return nil
	}
	plan := rows.PlanOf(cfg, def)
	entry, _ := cfg.Postgres.Table(def.Schema, def.Name)
	for i, column := range def.Generated {
		if plan != nil && plan.Uses(len(def.Columns)+i) && !slices.Contains(entry.Ignore, column.Name) {
			note := mapping.Generated(def.Table, column.Name, cfg.Postgres.Publication)
			note.HintText += fmt.Sprintf("; or, to publish events without it, add ignore: [%s] to the table in postgres.tables", config.YAMLText(column.Name))
			list = append(list, note)
		}
	}
	return list
}

// CheckGenerated returns the first of generatedNotes as an error, unless a relay has used the slot or cursor. After
// that, consumers have had records without the column, and a refusal would only stop their events.
func CheckGenerated(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []catalog.Table) error {
	if len(tables) == 0 || !isUnused(ctx, conn, cfg, tables) {
		return nil
	}
	for _, def := range readableTables(ctx, conn, tables) {
		if found := generatedNotes(cfg, def); len(found) > 0 {
			return found[0]
		}
	}
	return nil
}

// isUnused reports whether it is known that no relay has used the slot or cursor.
func isUnused(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []catalog.Table) bool {
	stored, err := checkpoint.Read(ctx, conn, checkpoint.Shares(cfg.Postgres.Slot, cfg.Postgres.Shares)[0])
	if errors.Is(err, checkpoint.ErrNoStore) {
		return lacksSource(ctx, conn, cfg, tables)
	}
	return err == nil && (stored == nil || stored.Epoch == 0)
}
