package retention

import (
	"cmp"
	"context"
	"slices"
	"strings"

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
	tenant := same("tenant_id", t.Tenant)
	if t.OnlyTenant != "" && t.Tenant != "" {
		tenant = "(" + tenant + " or h.tenant_id = " + pg.QuoteLiteral(t.OnlyTenant) + ")"
	} else if t.OnlyTenant != "" {
		tenant = namesNoOtherTenant(t)
	}
	return tenant + ` and ` + same("aggregate_type", t.AggregateType) + ` and ` + same("aggregate_id", t.AggregateID)
}

// namesNoOtherTenant is the condition that hold h does not name the tenant of another table. So a hold on a misspelled
// or renamed tenant covers every table.
func namesNoOtherTenant(t *Table) string {
	var others []string
	for _, tenant := range t.Tenants {
		if tenant != t.OnlyTenant {
			others = append(others, pg.QuoteLiteral(tenant))
		}
	}
	return "(h.tenant_id = any (array[" + strings.Join(others, ", ") + "]::text[])) is not true"
}

// IgnoresTenant reports whether a hold on a tenant covers the table's rows regardless of their tenant.
func (t *Table) IgnoresTenant(tenant string) bool {
	return t.ID != "" && t.Tenant == "" && (t.OnlyTenant == "" || !slices.Contains(t.Tenants, tenant))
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
