package mapping

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/zone"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// RetentionTime returns the SQL expression from which cleanup takes a row's age. If refused is set, the table has no
// usable time, and no row may be deleted.
func RetentionTime(ctx context.Context, conn *pgx.Conn, cfg *config.Config, def *catalog.Definition) (sql string, refused *pg.Error, err error) {
	name, columns := cfg.Retention.TimeColumn, slices.Concat(def.Columns, def.Generated)
	var cause string
	switch at := indexOfColumn(columns, name); {
	case name == "":
		if sql, err = tablescan.WrittenAt(ctx, conn, def, ""); !errors.Is(err, catalog.ErrTable) {
			return sql, nil, err
		}
		cause = "the age of the rows is unknown, because no column defaults to the current time"
	case at < 0:
		cause = "retention.time_column " + pg.QuoteIdent(name) + " does not exist in the table"
	case !hasTimeType(columns[at]):
		cause = "retention.time_column " + pg.QuoteIdent(name) + " has type " + columns[at].Type + ", but must be a timestamp or a date"
	default:
		sql, err = tablescan.WrittenAt(ctx, conn, def, name)
		return sql, nil, err
	}
	return "", &pg.Error{Text: cause, Fix: problem.Plain(timeColumnHint(def.Table, columns, name))}, nil
}

// UnknownZone returns the column that dates a table's rows and needs retention.time_zone, or nil.
func UnknownZone(ctx context.Context, conn *pgx.Conn, cfg *config.Config, def *catalog.Definition) (*zone.Unknown, error) {
	lacksZone := func(c catalog.Column) bool { return def.LacksZone(pg.QuoteIdent(c.Name)) }
	if cfg.Retention.TimeZone != "" || !slices.ContainsFunc(slices.Concat(def.Columns, def.Generated), lacksZone) {
		return nil, nil
	}
	written, _, err := RetentionTime(ctx, conn, cfg, def)
	return zone.Check(def, written), err
}

// timeColumnHint lists the columns that retention.time_column can name. If there is none, it gives the statement that adds one.
func timeColumnHint(table catalog.Table, columns []catalog.Column, configured string) string {
	var candidates []Column
	for _, c := range columns {
		if hasTimeType(c) {
			candidates = append(candidates, Column{Name: c.Name})
		}
	}
	if len(candidates) > 0 {
		return "set retention.time_column to the column that records when a row was inserted; candidates: " + columnList(candidates)
	}
	name := cmp.Or(configured, "created_at")
	for indexOfColumn(columns, name) >= 0 {
		name += "_tz"
	}
	return "alter table " + pg.QuoteQualified(table.Schema, table.Name) + " add column " + pg.QuoteIfNeeded(name) +
		" timestamptz not null default now(); then set retention.time_column to that column. This is fast, and existing rows get the current time"
}

func indexOfColumn(columns []catalog.Column, name string) int {
	return slices.IndexFunc(columns, func(c catalog.Column) bool { return c.Name == name })
}

func hasTimeType(c catalog.Column) bool {
	base := Column{Type: cmp.Or(c.BaseOID, c.TypeOID)}
	return base.isTimeOrDate()
}
