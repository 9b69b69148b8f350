package tablecheck

import (
	"cmp"
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/mapping"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// UnsentIndexWarnings reports the unique indexes that admit one unsent row for each key. It skips a table whose catalog
// cannot be read, which other checks report.
func UnsentIndexWarnings(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []catalog.Table) (list []*catalog.Error) {
	indexes, _ := mapping.UnsentIndexes(ctx, conn, readableTables(ctx, conn, tables), cfg.Postgres.MarkColumn)
	for _, index := range indexes {
		list = append(list, tableProblem(
			fmt.Sprintf("the unique index %s of table %s depends on column %s, which walpost does not update: "+
				"after one event of a key, the application's inserts would be skipped or fail", index.Name, index.Table, pg.QuoteIfNeeded(index.Column)),
			fmt.Sprintf("remove ON CONFLICT from the application's insert, and then run drop index %s; or let walpost mark the rows, with --source poll "+
				`and a timestamp in the index's predicate as --mark-column: see "A table that may not be altered" in docs/polling.md`, index.Name)))
	}
	return list
}

// CheckUnsentIndexes returns the first of UnsentIndexWarnings as an error, unless the slot or cursor exists.
func CheckUnsentIndexes(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []catalog.Table) error {
	if found := UnsentIndexWarnings(ctx, conn, cfg, tables); len(found) > 0 && lacksSource(ctx, conn, cfg, tables) {
		return found[0]
	}
	return nil
}

// CheckFirstUse returns what is refused only in a new installation.
func CheckFirstUse(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []catalog.Table) error {
	return cmp.Or(CheckGenerated(ctx, conn, cfg, tables), CheckUnsentIndexes(ctx, conn, cfg, tables))
}

// lacksSource reports whether the slot or cursor is known not to exist.
func lacksSource(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []catalog.Table) bool {
	if cfg.Source == config.SourcePoll {
		cursors, err := checkpoint.PollersOf(ctx, conn, tables[0].String())
		return err == nil && len(cursors) == 0
	}
	info, err := slot.Inspect(ctx, conn, cfg.Postgres.Slot)
	return err == nil && !info.Exists
}
