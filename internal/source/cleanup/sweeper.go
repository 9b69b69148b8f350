package cleanup

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/mapping"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/record/zone"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

// Tables describes the outbox tables for a sweep. An unfit or refused table has only its definition and the reason.
func Tables(ctx context.Context, conn *pgx.Conn, outbox *tables.Outbox, cfg *config.Config) ([]retention.Table, error) {
	translator, err := outbox.Translator(ctx, conn)
	if err != nil {
		return nil, err
	}
	set, err := outbox.Resolve(ctx, conn, tables.ForCleanup)
	if err != nil {
		return nil, err
	}
	defs, refused := set.Readable(), set.In(tables.Unfit, tables.Refused)
	tables := make([]retention.Table, len(defs))
	for i, def := range defs {
		plan, err := rows.Compile(ctx, translator, rowchange.RelationOf(def))
		if err != nil {
			return nil, err
		}
		found, ok := plan.(route.LookupPlan)
		if !ok || found.Columns().ID == "" {
			return nil, &problem.Error{Kind: catalog.ErrTable, Text: "cannot determine which column of " + def.String() + " contains the event id", Fix: problem.Plain("set the id column in postgres.tables")}
		}
		c := found.Columns()
		tables[i] = retention.Table{Def: def, ID: c.ID, AggregateType: c.AggregateType, AggregateID: c.AggregateID, NoID: outbox.NoID}
		for _, name := range []string{"tenant_id", "tenant"} {
			if tables[i].Tenant == "" && slices.ContainsFunc(def.Columns, func(c catalog.Column) bool { return c.Name == name }) {
				tables[i].Tenant = name
			}
		}
		var noCondition, noTime *pg.Error
		if tables[i].Condition, noCondition, err = mapping.RetentionCondition(ctx, conn, cfg, def); err != nil {
			return nil, err
		}
		if tables[i].Written, noTime, err = mapping.RetentionTime(ctx, conn, cfg, def); err != nil {
			return nil, err
		}
		tables[i].UnknownZone = zone.Check(def, tables[i].Written)
		if tables[i].UnknownZone != nil {
			tables[i].Written = fmt.Sprintf("(%s + interval '%g hours')", tables[i].Written, zone.MaxBehind.Hours())
		}
		tables[i].Refused = cmp.Or(noCondition, noTime)
		tables[i].LacksOnlyTime = noCondition == nil && noTime != nil
	}
	for _, t := range refused {
		tables = append(tables, retention.Table{Def: t.Definition, Refused: &pg.Error{Text: t.Problem.Error(), Fix: problem.RemedyOf(t.Problem)}})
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
func LiveOf(s *diagnose.Status) (live retention.Live) {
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
