package tablecheck

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/mapping"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// olderRowsWarnings reports what the relay's first start would do with rows that an earlier relay has published or cancelled.
func olderRowsWarnings(ctx context.Context, conn *pgx.Conn, cfg *config.Config, def *catalog.Definition) []*problem.Error {
	if rows.PlanOf(cfg, def) == nil {
		return nil
	}
	condition, err := mapping.SnapshotCondition(ctx, conn, cfg, def)
	if invalid, ok := catalog.Definite(err); ok {
		return []*problem.Error{invalid}
	}
	if condition != "" && cfg.Source != config.SourcePoll {
		return conditionWarnings(ctx, conn, def, condition)
	}
	marks := cfg.Postgres.MarkColumn
	waiting, state := mapping.GuessWaiting(ctx, conn, def, marks)
	candidates := "true"
	if marks != "" {
		candidates = pg.QuoteIfNeeded(marks) + " is null"
	}
	evidence := " in " + strings.Join(state, ", ")
	if state == nil || !sampleHas(ctx, conn, def, candidates) {
		if !mayHaveMarkedRows(ctx, conn, cfg, def) {
			return nil
		}
		evidence = ", whose statistics show updates"
	}
	if marks != "" && waiting != "" && !hasSettledRow(ctx, conn, def, candidates, waiting) {
		return nil
	}
	waiting = cmp.Or(waiting, "CONDITION")
	entry, _ := cfg.Postgres.Table(def.Schema, def.Name)
	entry.SnapshotCondition = waiting
	effect := "--snapshot initial also sends the published and cancelled rows, and --snapshot none skips the waiting ones"
	hint := "to snapshot only the waiting rows, write its entry in postgres.tables as " + entry.YAML()
	switch {
	case marks != "":
		effect = "walpost publishes every row without a mark, also a cancelled one"
		hint = fmt.Sprintf("before the first run, mark the rows that are not waiting: update %s set %s = now() where %s and not (%s)",
			def.Table, pg.QuoteIfNeeded(marks), candidates, waiting)
	case cfg.Source == config.SourcePoll:
		hint = "let the old relay publish the waiting rows, and then start with --snapshot none"
	}
	text := fmt.Sprintf("another relay seems to track the rows of table %s%s: %s", def.Table, evidence, effect)
	return []*problem.Error{tableProblem(text, hint)}
}

// mayHaveMarkedRows reports whether a table has rows, and updates that may be another relay's marks. A table that
// cannot be read is assumed to have rows.
func mayHaveMarkedRows(ctx context.Context, conn *pgx.Conn, cfg *config.Config, def *catalog.Definition) (found bool) {
	counts, _ := CountUpdates(ctx, conn, cfg, []catalog.Table{def.Table})
	if len(counts) == 0 || MarkedByPolling(ctx, conn, def.String()) {
		return false
	}
	name := pg.QuoteQualified(def.Schema, def.Name)
	return pg.MayRead(ctx, conn, name) != nil || conn.QueryRow(ctx, "select exists (select from "+name+")").Scan(&found) != nil || found
}

// conditionWarnings reports that a snapshot condition excludes rows, and that it includes rows which seem to be settled.
func conditionWarnings(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, condition string) (list []*problem.Error) {
	if sampleHas(ctx, conn, def, condition+" is not true") {
		list = append(list, tableProblem(
			fmt.Sprintf("of the older rows of table %s, --snapshot initial publishes only those that meet its snapshot_condition %s", def.Table, condition),
			"check that the other rows are already published or cancelled, and that the old relay stops before the slot is created. "+
				"A row that is updated after the slot's creation is published regardless"))
	}
	if waiting, _ := mapping.GuessWaiting(ctx, conn, def, ""); waiting != "" && hasSettledRow(ctx, conn, def, condition, waiting) {
		list = append(list, tableProblem(
			fmt.Sprintf("the snapshot_condition of table %s includes rows that seem to be published or cancelled: they do not meet %s", def.Table, waiting),
			"unless --snapshot initial should send these rows, add that to the condition"))
	}
	return list
}

// settledRowSQL reads more than a sample, because cancelled rows are rare.
const settledRowSQL = `select exists (select from (select %s and not (%s) as settled from %s limit 1000000) t where settled)`

// hasSettledRow reports whether a selected row is not waiting. It is false if the table cannot be read.
func hasSettledRow(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, selected, waiting string) (found bool) {
	name := pg.QuoteQualified(def.Schema, def.Name)
	return pg.MayRead(ctx, conn, name) == nil && conn.QueryRow(ctx, fmt.Sprintf(settledRowSQL, selected, waiting, name)).Scan(&found) == nil && found
}

// CheckSnapshotConditions returns the error of an invalid snapshot_condition if the relay's next start takes a snapshot.
func CheckSnapshotConditions(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []catalog.Table) error {
	wanted := cfg.Postgres.Snapshot == config.SnapshotInitial
	if cfg.Origin("postgres.snapshot") == "default" {
		wanted, _ = checkpoint.Owed(ctx, conn, cfg.Postgres.Slot) // other checks report an unreadable checkpoint
	}
	if !wanted {
		return nil
	}
	defs, err := catalog.FindTables(ctx, conn, tables)
	for _, t := range tables {
		if def := defs[t]; def != nil {
			if _, err := mapping.SnapshotCondition(ctx, conn, cfg, def); err != nil && olderRowsAreOpen(ctx, conn, cfg, def) {
				return err
			}
		}
	}
	return err
}

// olderRowsAreOpen reports whether the relay may still publish the rows from before its slot or cursor.
func olderRowsAreOpen(ctx context.Context, conn *pgx.Conn, cfg *config.Config, def *catalog.Definition) bool {
	if cfg.Source == config.SourcePoll {
		cursors, _ := checkpoint.PollersOf(ctx, conn, def.String())
		return !slices.ContainsFunc(cursors, func(c checkpoint.Polled) bool { return c.Used })
	}
	if info, err := slot.Inspect(ctx, conn, cfg.Postgres.Slot); err == nil && !info.Exists {
		return true
	}
	undecided, _ := checkpoint.Undecided(ctx, conn, cfg.Postgres.Slot)
	owed, _ := checkpoint.Owed(ctx, conn, cfg.Postgres.Slot)
	return undecided || owed
}
