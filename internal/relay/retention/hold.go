package retention

import (
	"cmp"
	"context"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// covered is a condition: the hold h covers the row t. Where a column is missing, a hold that names it covers all rows.
func covered(t *Table) string {
	same := func(held, column string) string {
		if column == "" {
			return "true"
		}
		value := "t." + pg.QuoteIdent(column)
		forms := value + "::text, concat(" + value + ")" // char(n) without its spaces, and with them
		if slices.ContainsFunc(t.Def.Columns, func(c slot.Column) bool { return c.Name == column && cmp.Or(c.BaseOID, c.TypeOID) == pgtype.ByteaOID }) {
			forms += ", encode(" + value + ", 'escape')" // the text that the record has
		}
		return "(h." + held + " is null or h." + held + " in (" + forms + "))"
	}
	return same("tenant_id", t.Tenant) + ` and ` + same("aggregate_type", t.AggregateType) + ` and ` + same("aggregate_id", t.AggregateID)
}

// CountHeld counts the rows that a hold covers, up to most. No index helps with that, so it fails on a table that
// takes more than two seconds.
func CountHeld(ctx context.Context, conn *pgx.Conn, tables []Table, hold int64, most int) (rows int, err error) {
	err = pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "set local statement_timeout = '2s'"); err != nil {
			return err
		}
		for i := range tables {
			t, n := &tables[i], 0
			if t.ID == "" { // it must not be read
				return t.Refused
			}
			sql := "select count(*) from (select from " + pg.QuoteQualified(t.Def.Schema, t.Def.Name) + " t, walpost.hold h where h.id = $1 and " + covered(t) + " limit $2) held"
			if err := tx.QueryRow(ctx, sql, hold, most-rows).Scan(&n); err != nil {
				return err
			}
			rows += n
		}
		return nil
	})
	return rows, err
}
