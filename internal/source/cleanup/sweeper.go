package cleanup

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/mapping"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/record/rows"
	selection "github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// Tables describes the outbox tables for a sweep. Of a selected table that could run another role's code, it gives
// only the name and the refusal.
func Tables(ctx context.Context, conn *pgx.Conn, t *rows.Translation, cfg *config.Config) ([]retention.Table, error) {
	defs, refused, err := rows.ReadableTables(ctx, conn, t)
	if err != nil {
		return nil, err
	}
	refusedDeletes, err := selection.Refusals(ctx, conn, t.Current(), true)
	if err != nil {
		return nil, err
	}
	maps.Copy(refused, refusedDeletes)
	defs = slices.DeleteFunc(defs, func(def *slot.Definition) bool { return refused[def.Table] != nil })
	tables := make([]retention.Table, len(defs))
	for i, def := range defs {
		plan, err := rows.Compile(ctx, t.Translator, rowchange.RelationOf(def))
		if err != nil {
			return nil, err
		}
		found, ok := plan.(route.LookupPlan)
		if !ok || found.Columns().ID == "" {
			return nil, &slot.Error{Kind: slot.ErrTable, Text: "cannot determine which column of " + def.String() + " contains the event id", HintText: "set the id column in postgres.tables"}
		}
		c := found.Columns()
		tables[i] = retention.Table{Def: def, ID: c.ID, AggregateType: c.AggregateType, AggregateID: c.AggregateID, NoID: t.NoID}
		for _, name := range []string{"tenant_id", "tenant"} {
			if tables[i].Tenant == "" && slices.ContainsFunc(def.Columns, func(c slot.Column) bool { return c.Name == name }) {
				tables[i].Tenant = name
			}
		}
		if tables[i].Condition, tables[i].Refused, err = mapping.RetentionCondition(ctx, conn, cfg, def); err != nil {
			return nil, err
		}
		if tables[i].Written, err = slot.WrittenAt(ctx, conn, def, cfg.Retention.TimeColumn); err != nil {
			if e, ok := errors.AsType[*slot.Error](err); ok && e.Kind == slot.ErrTable {
				e.HintText = "alter table " + pg.QuoteQualified(def.Schema, def.Name) + " add column created_at timestamptz not null default now() (this is fast, " +
					"and existing rows get the current time); or set retention.time_column to an existing column"
			}
			return nil, err
		}
	}
	for _, name := range refused.Tables() {
		tables = append(tables, retention.Table{Def: &slot.Definition{Table: name}, Refused: &pg.Error{Text: refused[name].Text, HintText: refused[name].HintText}})
	}
	assignTenants(cfg, tables)
	return tables, nil
}

// Sweeper builds a retention.Sweeper from the configuration.
func Sweeper(cfg *config.Config, conn *pgx.Conn) *retention.Sweeper {
	return &retention.Sweeper{
		Conn: conn, Slot: cfg.Postgres.Slot, Initial: cfg.Postgres.Snapshot == config.SnapshotInitial,
		Keep: cfg.Retention.Published, Ahead: cfg.Retention.PartitionsAhead,
	}
}

// LiveOf extracts what a sweep needs from a relay's status, which is nil if no relay has answered.
func LiveOf(s *admin.Status) (live retention.Live) {
	if s == nil {
		return live
	}
	live.Missing = append(live.Missing, s.MissingTopics...)
	for _, h := range s.Holds {
		if h.Reason == sink.TopicMissing && h.Topic != nil {
			live.Missing = append(live.Missing, *h.Topic)
		}
	}
	if s.CleanupWaits != nil {
		live.Waits = *s.CleanupWaits
	}
	return live
}
