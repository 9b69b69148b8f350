package tablecheck

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/template"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/slot/catalog"
)

const splitHint = "route by aggregate type; or, if consumers need no order, use IgnoreVersions, and call receive_record without aggregate_version"

// splitWarnings reports a routing that spreads the events of an aggregate over topics. sampled is the result of
// route.Sample.Split.
func splitWarnings(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []catalog.Table, sampled string) []*problem.Error {
	if sampled == "" && (!routesByEventType(cfg) || !hasAggregates(ctx, conn, cfg, tables)) {
		return nil
	}
	return []*problem.Error{tableProblem(fmt.Sprintf("an aggregate's events lose their order across topics (%s): "+
		"consumers that check versions skip some as stale, or wait for others", cmp.Or(sampled, "the topic template depends on the event type")), splitHint)}
}

// routesByEventType reports whether the topic template, or one in topics.map, has a placeholder for the event type.
func routesByEventType(cfg *config.Config) bool {
	return slices.ContainsFunc(append(slices.Collect(maps.Values(cfg.Topics.Map)), cfg.Topic), func(text string) bool {
		parts, _ := template.ParseTopic(text) // package route reports its faults
		return slices.ContainsFunc(parts, func(p template.Part) bool { return p.Field == template.EventType || p.Header == "event_type" })
	})
}

// hasAggregates reports whether several events can have the same key.
func hasAggregates(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []catalog.Table) bool {
	defs, _ := catalog.FindTables(ctx, conn, tables)
	for _, def := range defs {
		if def == nil {
			continue
		}
		if plan := rows.PlanOf(cfg, def); plan != nil && !slices.Contains([]string{"", plan.Columns().ID}, plan.Columns().AggregateID) {
			return true
		}
	}
	return cfg.Messages()
}
