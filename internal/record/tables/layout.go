package tables

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/slot/catalog"
)

// FittingLayout returns the columns that rel probably should have: those of its own table if that fits the mapping
// again, or else those of the most similar outbox table that does. It returns nil if no table fits.
func (o *Outbox) FittingLayout(ctx context.Context, conn *pgx.Conn, rel *decoder.Relation) (layout []decoder.Column, err error) {
	tables := o.Adopted()
	defs, err := catalog.DescribeTables(ctx, conn, tables)
	mostShared := -1
	for _, name := range tables {
		if defs[name] == nil {
			continue
		}
		other, shared := rowchange.RelationOf(defs[name]), 0
		for _, column := range other.Columns {
			if slices.ContainsFunc(rel.Columns, func(c decoder.Column) bool { return c.Name == column.Name }) {
				shared++
			}
		}
		if other.OID == rel.OID {
			shared = len(rel.Columns) + 1
		}
		if shared > mostShared && o.Fits(other) == nil {
			layout = other.Columns
			mostShared = shared
		}
	}
	return layout, err
}
