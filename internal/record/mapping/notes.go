package mapping

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/slot/catalog"
)

func warning(text, hint string) *problem.Error {
	return &problem.Error{Kind: catalog.ErrTable, Text: text, Fix: problem.Plain(hint)}
}

// Notes reports what the records of a table lack: a key, and the columns that give no header. The plan is that of
// def.Columns, and marks is the column in which a polling relay marks rows.
func Notes(t config.Table, def *catalog.Definition, plan *event.Plan, marks string) (notes []*problem.Error) {
	switch c := plan.Columns(); {
	case c.AggregateID == "":
		notes = append(notes, warning(fmt.Sprintf("table %s has no key column: its records have no key, and its events have no order", t),
			"if consumers need related events in order, map aggregate_id to the column that they share"))
	case c.OptionalKey:
		notes = append(notes, warning(fmt.Sprintf("the key %s of table %s is optional: events without it have no key and no order", pg.QuoteIfNeeded(c.AggregateID), t),
			"if consumers need these events in order, let the application fill the column"))
	}
	if unsent := unsentColumns(t, def, plan, marks); unsent != nil {
		notes = append(notes, unsent)
	}
	return notes
}

func unsentColumns(t config.Table, def *catalog.Definition, plan *event.Plan, marks string) *problem.Error {
	sending := t
	sending.Headers = slices.Clone(t.Headers)
	given := plan.Headers()
	var unsent, quoted []string
	for i, c := range def.Columns {
		if plan.Uses(i) || mentions(t, c.Name) || c.Name == marks || isOurs(c, plan) {
			continue
		}
		unsent, quoted = append(unsent, c.Name), append(quoted, pg.QuoteIfNeeded(c.Name))
		if plan.Columns().Headers == "" && sending.Columns.Headers == "" && holdsHeaders(c) {
			sending.Columns.Headers = c.Name
			continue
		}
		name := c.Name
		if slices.Contains(given, name) {
			name = "column_" + name
		}
		sending.Headers = append(sending.Headers, config.Header{Column: c.Name, Name: freeHeaderName(sending.Headers, name)})
	}
	if len(unsent) == 0 {
		return nil
	}
	return warning(fmt.Sprintf("table %s has columns that are not mapped to headers, so consumers do not receive them: %s", t, strings.Join(quoted, ", ")),
		fmt.Sprintf("to send them, write its entry in postgres.tables as %s; to leave them out without this warning, add ignore: %s",
			sending.YAML(), config.YAMLList(slices.Concat(t.Ignore, unsent), config.YAMLText)))
}

func holdsHeaders(c catalog.Column) bool {
	column := Column{Name: c.Name, Type: cmp.Or(c.BaseOID, c.TypeOID)}
	return column.Type < firstUserOID && column.Type != pgtype.XMLOID && headersRole.rank(&column) >= 0
}

// isOurs reports whether walpost created a column for its own use: in its layout, or for polling.
func isOurs(c catalog.Column, plan *event.Plan) bool {
	roles := plan.Columns()
	layout := roles.ID == "event_id" && roles.AggregateType == "aggregate_type" && roles.AggregateID == "aggregate_id" && roles.Payload == "payload"
	return layout && (c.Name == "seq" || c.Name == "created_at") || c.Name == "tx" && c.Type == "xid8"
}

// NullableKey warns if the key column allows NULL although the mapping requires a key. It returns nil otherwise, and
// if the catalog cannot be read.
func NullableKey(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, plan *event.Plan) *problem.Error {
	c := plan.Columns()
	if c.AggregateID == "" || c.OptionalKey {
		return nil
	}
	columns, err := constraints(ctx, conn, def)
	if err != nil || !slices.ContainsFunc(columns, func(column Column) bool { return column.Name == c.AggregateID && !column.NotNull }) {
		return nil
	}
	return warning(fmt.Sprintf("the key column %s of table %s allows NULL: such rows are quarantined", pg.QuoteIfNeeded(c.AggregateID), def.Table),
		"make the column NOT NULL; or, to publish such rows without a key and without order, write under the table's columns: aggregate_id: {column: "+config.YAMLText(c.AggregateID)+", optional: true}")
}

// UniqueKey warns if the key column is unique, so that no two events share a key. It returns nil otherwise, and if the
// catalog cannot be read.
func UniqueKey(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, key string) *problem.Error {
	columns, err := constraints(ctx, conn, def)
	if err != nil || !slices.ContainsFunc(columns, func(c Column) bool { return c.Name == key && c.Unique }) {
		return nil
	}
	return warning(fmt.Sprintf("the key column %s of table %s is unique: every event has its own key, so events have no order", pg.QuoteIfNeeded(key), def.Table),
		"if consumers need related events in order, make the column that they share the key")
}

// Generated is the error for a table whose mapping needs a generated column that is not published. The name of the
// publication may be empty.
func Generated(t catalog.Table, column, publication string) *problem.Error {
	name := "NAME"
	if publication != "" {
		name = pg.QuoteIdent(publication)
	}
	return warning(fmt.Sprintf("table %s: column %s is a generated column, which PostgreSQL does not publish by default", t, pg.QuoteIfNeeded(column)),
		"make it an ordinary column that the application or a trigger fills; or, for a stored column on PostgreSQL 18 or later, "+
			fmt.Sprintf("create publication %s for table %s with (publish = 'insert', publish_via_partition_root = true, publish_generated_columns = stored), ", name, t)+
			fmt.Sprintf("or if that exists, alter publication %s set (publish_generated_columns = stored)", name))
}
