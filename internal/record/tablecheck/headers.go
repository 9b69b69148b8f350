package tablecheck

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/template"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/mapping"
	"github.com/walpost/walpost/slot/catalog"
)

// TraceWarnings reports a trace context that consumers do not get, with walpost's own mapping or a connector's.
func TraceWarnings(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []catalog.Table) []*problem.Error {
	defs, err := catalog.FindTables(ctx, conn, tables)
	if err != nil || len(defs) == 0 {
		return nil
	}
	configured := cfg.Records.TraceColumn
	for _, t := range tables {
		if defs[t] == nil {
			continue
		}
		entry, _ := cfg.Postgres.Table(t.Schema, t.Name)
		for _, c := range defs[t].Columns {
			if c.Name == configured {
				return nil
			}
			if configured == "" && mapping.IsTraceColumn(c.Name) && !slices.Contains(entry.Ignore, c.Name) {
				return []*problem.Error{tableProblem(fmt.Sprintf("the trace context in column %s of table %s is not decoded, so traces may end at the outbox", c.Name, t),
					"if the column has Java properties rather than a plain traceparent, set records.trace_column: "+config.YAMLText(c.Name))}
			}
		}
	}
	if configured == "" {
		return nil
	}
	return []*problem.Error{tableProblem("no outbox table has the trace column "+configured, "correct records.trace_column; the name is case sensitive")}
}

// headerNotes reports the configured headers that no row of a table can provide.
func headerNotes(cfg *config.Config, t config.Table, plan *event.Plan) (notes []*problem.Error) {
	values := cfg.HeaderValuesOf(t)
	for i, h := range values {
		parts, _ := template.ParseValue(h.Value)
		for _, p := range parts {
			computedLater := slices.ContainsFunc(values[i:], func(later config.HeaderValue) bool {
				parts, _ := template.ParseValue(later.Value)
				return later.Name == p.Header && parts.VariesByRow()
			})
			if !provides(plan, p) || computedLater {
				notes = append(notes, tableProblem(fmt.Sprintf("table %s provides no %s, so its records lack the header %s", t, p, h.Name),
					"map a column to that placeholder, or correct the header's template"))
			}
		}
	}
	if cfg.Records.CloudEvents && !plan.HasEventTime() {
		notes = append(notes, tableProblem(fmt.Sprintf("table %s has no known time column, so its CloudEvents lack the optional ce_time", t),
			"add {column: NAME, name: ce_time} to the table's headers"))
	}
	return notes
}

// provides reports whether a table's rows can have a value for a part of a template.
func provides(plan *event.Plan, p template.Part) bool {
	switch c := plan.Columns(); p.Field {
	case template.AggregateType:
		return c.AggregateType != ""
	case template.AggregateID:
		return c.AggregateID != ""
	case template.EventType:
		return c.Type != ""
	case template.Header:
		return plan.MayGive(p.Header)
	}
	return true
}
