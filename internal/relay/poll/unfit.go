package poll

import (
	"fmt"
	"slices"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// noSequenceError gives the statement that adds a sequence column to a table.
func noSequenceError(def *slot.Definition) error {
	name := "seq"
	for slices.ContainsFunc(slices.Concat(def.Columns, def.Generated), func(c slot.Column) bool { return c.Name == name }) {
		name = "poll_" + name
	}
	column := "bigint generated always as identity unique"
	remark := "this locks and rewrites the table, and numbers its rows in no particular order, so let the old relay publish the waiting rows first"
	if def.Partitioned { // it can have no such unique index, and before PostgreSQL 17 no new identity column
		column = "bigserial"
		remark += ". Then index the column, and grant the writers USAGE on its sequence"
	}
	sql := fmt.Sprintf("alter table %s add column %s %s", def.Table, name, column)
	return &slot.Error{
		Kind: slot.ErrTable, Text: fmt.Sprintf("table %s cannot be polled: it has no column filled by a sequence with cache 1 and increment 1", def.Table),
		Fix: problem.SQL(sql).Warn("%s", remark),
	}
}

// notUniqueError gives the statement that indexes a table's sequence column.
func notUniqueError(table slot.Table, column string) error {
	return &slot.Error{
		Kind: slot.ErrTable, Text: fmt.Sprintf("table %s cannot be polled: its column %s has no unique index", table, column),
		HintText: fmt.Sprintf("create unique index concurrently on %s (%s)", table, pg.QuoteIfNeeded(column)),
	}
}
