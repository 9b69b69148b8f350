package retention

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/slot/catalog"
)

// covered is a condition: the hold h covers the row t. Where a column is missing, a hold that names it covers all rows.
func covered(t *Table) string {
	same := func(held, column string) string {
		if column == "" {
			return "true"
		}
		return "(h." + held + " is null or h." + held + " in (" + t.textForms(column) + "))"
	}
	tenant := same("tenant_id", t.Tenant)
	if t.OnlyTenant != "" && t.Tenant != "" {
		tenant = fmt.Sprintf("(%s or h.tenant_id = %s or %s and not %s)", tenant, pg.QuoteLiteral(t.OnlyTenant), hasScope("true"), exempts(t))
	} else if t.OnlyTenant != "" {
		tenant = "not " + exempts(t)
	}
	return tenant + ` and ` + same("aggregate_type", t.AggregateType) + ` and ` + same("aggregate_id", t.AggregateID)
}

// textForms is an SQL list of the ways in which a column of row t can be written as text.
func (t *Table) textForms(column string) string {
	value := "t." + pg.QuoteIdent(column)
	forms := value + "::text, concat(" + value + ")" // char(n) without its spaces, and with them
	if slices.ContainsFunc(t.Def.Columns, func(c catalog.Column) bool {
		return c.Name == column && cmp.Or(c.BaseOID, c.TypeOID) == pgtype.ByteaOID
	}) {
		forms += ", encode(" + value + ", 'escape')" // the text that the record has
	}
	return forms
}

// hasScope is the condition that LogHoldScope wrote an entry for hold h, and that the entry l meets a condition.
func hasScope(condition string) string {
	return fmt.Sprintf("(%s in (select l.arguments[1] from walpost.operator_log l where l.run = %s and %s) is true)",
		stored.HoldKey, pg.QuoteLiteral(stored.HoldScope), condition)
}

// exempts is the condition that the table belonged to another tenant when hold h was added, and still belongs to that
// tenant. It resolves the table's name again, because another table may have taken it during the cleanup.
func exempts(t *Table) string {
	return hasScope(fmt.Sprintf("%s = any (l.arguments) and to_regclass(%s)::oid = %d::oid",
		pg.QuoteLiteral(stored.ExemptTable(t.Def.OID, t.OnlyTenant)), pg.QuoteLiteral(pg.QuoteQualified(t.Def.Schema, t.Def.Name)), t.Def.OID))
}

const logHoldScopeSQL = `
insert into walpost.operator_log (run, slot, operator, command, arguments, reason, plan, outcome)
select $1, $2, h.held_by, 'walpost hold add', array_prepend(` + stored.HoldKey + `, $3::text[]), h.reason, '{}', 'tables of other tenants exempted'
  from walpost.hold h where h.id = $4`

// LogHoldScope exempts the other tenants' tables from a new hold on a tenant. If no table belongs to that tenant, as
// after a typo, it exempts none.
func LogHoldScope(ctx context.Context, conn *pgx.Conn, slotName string, tables []Table, hold int64, tenant string) error {
	if len(tables) == 0 || !slices.Contains(tables[0].Tenants, tenant) {
		return nil
	}
	var exempt []string
	for _, t := range tables {
		if t.OnlyTenant != "" && t.OnlyTenant != tenant {
			exempt = append(exempt, stored.ExemptTable(t.Def.OID, t.OnlyTenant))
		}
	}
	_, err := conn.Exec(ctx, logHoldScopeSQL, stored.HoldScope, slotName, exempt, hold)
	return err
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
