package tablecheck

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/template"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/mapping"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

const (
	idsAreRepeats = "consumers treat events with the same id as duplicates and drop them"
	copiesAreSent = "walpost cannot recognize its events in Kafka by their content, so a backfill, a takeover or a failover can repeat them"
)

// readableTables returns the definitions of the tables that exist and pass pg.MayRead, in the given order. Other checks report the rest.
func readableTables(ctx context.Context, conn *pgx.Conn, tables []catalog.Table) (list []*catalog.Definition) {
	defs, _ := catalog.DescribeTables(ctx, conn, tables)
	for _, t := range tables {
		if defs[t] != nil && pg.MayRead(ctx, conn, pg.QuoteQualified(t.Schema, t.Name)) == nil {
			list = append(list, defs[t])
		}
	}
	return list
}

// uniquenessOf returns what a table's indexes say about a column.
func uniquenessOf(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, column string) (pg.Uniqueness, error) {
	list, err := pg.FindUniqueness(ctx, conn, []uint32{def.OID}, []string{column})
	if err != nil {
		return pg.Uniqueness{}, err
	}
	return list[0], nil
}

// IDWarnings returns a warning for each table whose event ids have no unique index, or can recur. It suits a connector,
// for which MappingWarnings does not run.
func IDWarnings(ctx context.Context, conn *pgx.Conn, outbox *tables.Outbox) (list []*problem.Error) {
	byName, err := outbox.IDsOf(ctx, conn)
	if err != nil || outbox.NoID {
		return nil
	}
	for _, table := range outbox.Adopted() {
		switch ids, exists := byName[table]; {
		case !exists:
		case !ids.Indexed:
			list = append(list, tableProblem(fmt.Sprintf("the event id of table %s has no unique index: %s", table, copiesAreSent),
				"if each event has its own id, create a unique index on that column and any partition key"))
		case ids.Kind() == sink.ReusedIDs:
			list = append(list, tableProblem(fmt.Sprintf("the event id of table %s is also the key, and can recur once its row is deleted: %s", table, copiesAreSent),
				"if each event has its own random UUID, give that column the default gen_random_uuid(), and the table a timestamptz column that defaults to now()"))
		}
	}
	return list
}

// idIsKey is the error for a table whose events have the id of their aggregate.
func idIsKey(def *catalog.Definition, id string) *problem.Error {
	return tableProblem(fmt.Sprintf("table %s: column %s is both the event's id and the aggregate's id, and no index proves it unique: %s", def.Table, id, idsAreRepeats),
		"map id to a column that is different for each event; if this column is unique, give it a unique index")
}

// CheckIDs refuses one column as the id of both the event and its aggregate, unless it has a unique index.
func CheckIDs(cfg *config.Config) func(context.Context, *pgx.Conn, *catalog.Definition) error {
	return func(ctx context.Context, conn *pgx.Conn, def *catalog.Definition) error {
		plan := rows.PlanOf(cfg, def)
		if plan == nil {
			return nil
		}
		id, key := plan.Columns().ID, plan.Columns().AggregateID
		if id != key {
			return nil
		}
		unique, err := uniquenessOf(ctx, conn, def, id)
		if err != nil {
			return err
		}
		if !unique.Indexed {
			return idIsKey(def, id)
		}
		return nil
	}
}

// MappingWarnings returns the problems of a table that the relay can publish, but whose events would be
// quarantined or misread by consumers. Checks that fail to run are skipped.
func MappingWarnings(ctx context.Context, conn *pgx.Conn, cfg *config.Config, def *catalog.Definition) (list []*problem.Error) {
	plan := rows.PlanOf(cfg, def)
	if plan == nil {
		return nil
	}
	warn := func(text string, hint *problem.Remedy) {
		list = append(list, &problem.Error{Kind: catalog.ErrTable, Text: text, Fix: hint})
	}
	id, key := plan.Columns().ID, plan.Columns().AggregateID
	unique, err := uniquenessOf(ctx, conn, def, id)
	switch {
	case err != nil, unique.Alone:
	case id == key:
		warn(idIsKey(def, id).Text, problem.Do("map id to a column that is different for each event; %q lists events that share an id", walpost.Verify))
	case !unique.Indexed:
		create := fmt.Sprintf("create unique index concurrently on %s (%s)", def.Table, pg.QuoteIfNeeded(id))
		if def.Partitioned {
			create = "create a unique index on it and the partition key columns"
		}
		warn(fmt.Sprintf("the id column %s of table %s has no unique index: %s; %s", id, def.Table, idsAreRepeats, copiesAreSent),
			problem.Do("map id to a column that is different for each event").Or("if this column is unique: %s", create))
	}
	if hasOtherIDs(ctx, conn, def, id) {
		warn(fmt.Sprintf("the ids in column %s of table %s are not UUIDs: by default, a consumer that uses package outbox or receive_record stops at such an event", id, def.Table),
			problem.Do("pass any_id => true to receive_record, or set AnyID in Go; other consumers accept any id"))
	}
	if unique := mapping.UniqueKey(ctx, conn, def, key); unique != nil {
		list = append(list, unique)
	}
	if nullable := mapping.NullableKey(ctx, conn, def, plan); nullable != nil {
		list = append(list, nullable)
	}
	list = slices.Concat(list, topicWarnings(cfg, def, plan), Notes(cfg, def))
	list = slices.Concat(list, delayWarnings(ctx, conn, def), cloudEventsWarnings(ctx, conn, cfg, def, plan))
	entry, _ := cfg.Postgres.Table(def.Schema, def.Name)
	for _, h := range entry.Headers {
		if meant := meantHeader(h.Name); meant != "" {
			warn(fmt.Sprintf("table %s provides the header %s, but walpost's consumers read %s", def.Table, h.Name, meant),
				problem.If("that is a typo", "correct the name in the headers of the table in the configuration"))
		}
	}
	return list
}

// KeyWarnings returns a warning for each table in which a connector's key column is unique.
func KeyWarnings(ctx context.Context, conn *pgx.Conn, tables []catalog.Table, key string) (list []*problem.Error) {
	for _, def := range readableTables(ctx, conn, tables) {
		if unique := mapping.UniqueKey(ctx, conn, def, key); unique != nil {
			list = append(list, unique)
		}
	}
	return list
}

// topicWarnings returns what the topic template needs and a table does not provide.
func topicWarnings(cfg *config.Config, def *catalog.Definition, plan *event.Plan) (list []*problem.Error) {
	warn := func(what, cure string) {
		list = append(list, tableProblem(fmt.Sprintf("table %s provides no %s, which the topic template needs: none of its events can be published", def.Table, what),
			"correct the topic template, or "+cure+" of the table in the configuration"))
	}
	parts, _ := template.ParseTopic(cfg.Topic) // package route reports its faults
	for _, p := range parts {
		switch {
		case provides(plan, p):
		case p.Field == template.EventType:
			warn("event type", "map type in the columns")
		case p.Field == template.Header:
			warn("header "+p.Header, "add the header to the headers")
		}
	}
	return list
}

// hasOtherIDs reports whether the event ids are not UUIDs, judging by the column's type or by a sample of rows.
func hasOtherIDs(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, id string) bool {
	for _, c := range def.Columns {
		if c.Name == id && slices.Contains([]string{"uuid", "smallint", "integer", "bigint"}, c.Type) {
			return c.Type != "uuid"
		}
	}
	var ids []string
	sql := "select array(select concat(" + pg.QuoteIdent(id) + ") from " + pg.QuoteQualified(def.Schema, def.Name) + " limit 100)"
	return conn.QueryRow(ctx, sql).Scan(&ids) == nil && slices.ContainsFunc(ids, func(id string) bool { return uuid.Validate(id) != nil })
}

// meantHeader returns the header of walpost's consumers for which name may be a typo, or "".
func meantHeader(name string) string {
	for _, read := range []string{"aggregate_type", "aggregate_version", "event_type", "schema_version", "occurred_at", "tenant_id", "traceparent", "tracestate"} {
		// Package outbox also reads the names that are usual with Debezium, such as eventType.
		usual := strings.Contains(read, "_") && strings.EqualFold(name, strings.ReplaceAll(read, "_", ""))
		if config.OneTypo(name, read) && !usual {
			return read
		}
	}
	return ""
}

// Notes returns what the records of a configured table lack.
func Notes(cfg *config.Config, def *catalog.Definition) []*problem.Error {
	plan := publishedPlan(cfg, def)
	entry, ok := cfg.Postgres.Table(def.Schema, def.Name)
	if plan == nil || !ok {
		return nil
	}
	return slices.Concat(mapping.Notes(entry, def, plan, cfg.Postgres.MarkColumn), headerNotes(cfg, entry, plan), generatedNotes(cfg, def))
}

// publishedPlan is rows.PlanOf without the generated columns that PostgreSQL does not publish.
func publishedPlan(cfg *config.Config, def *catalog.Definition) *event.Plan {
	published := *def
	published.Generated = nil
	return rows.PlanOf(cfg, &published)
}
