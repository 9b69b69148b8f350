package catalog

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// peekOlderFor bounds how long MayHaveOlderRows reads the slot and the tables.
const peekOlderFor = 5 * time.Second

// usedTablesSQL returns each of the tables $1 that may have had a row, and whether the role can read it all.
var usedTablesSQL = `
select t.name, has_table_privilege(root.oid, 'select') and not row_security_active(root.oid)
  from unnest($1::text[]) t (name), parse_ident(t.name) part
  join pg_namespace n on n.nspname = part[1]::name join pg_class root on root.relnamespace = n.oid and root.relname = part[2]::name,
       lateral (select sum(pg_relation_size(relid))::bigint from (select root.oid union all select relid from ` + pg.Partitions("root.oid") + ` below) tree (relid)) size (bytes)
 where size.bytes is distinct from 0`

// usedTable is a row of usedTablesSQL.
type usedTable struct {
	Quoted   string
	Readable bool
}

// olderThanSlotSQL reports whether one of the rows %s is older than each of a slot's first transactions. It stops at the
// first such row, and reads the slot only if there is a row.
var olderThanSlotSQL = `
select exists (select from (%s) r where ` + pg.RowAge("r.xmin") + ` > (
  select coalesce(max(` + pg.RowAge("change.xid") + `), -1)
    from pg_logical_slot_peek_binary_changes($1, null, 1000, 'proto_version', '1', 'publication_names', $2) change where change.xid <> '0'))`

// MayHaveOlderRows reports whether the tables may have rows from before a slot whose beginning nobody has recorded. They
// have none if they are empty, or if the slot begins with their oldest row or earlier. It is true if the tables are
// locked, unreadable or too large to read briefly. If it needs a slot that is in use, the error is an ErrInUse.
func MayHaveOlderRows(ctx context.Context, conn *pgx.Conn, name, publication string, tables []Table) (bool, error) {
	scans, known, err := scansOfUsedTables(ctx, conn, tables)
	if gaveUp(err) || pg.IsNotPlain(err) || pg.IsRefusal(err) {
		return true, nil
	}
	if err != nil {
		return false, Describe("check for rows that are older than slot "+quote(name), err)
	}
	if !known || len(scans) == 0 {
		return !known, nil
	}
	var older bool
	sql := fmt.Sprintf(olderThanSlotSQL, strings.Join(scans, " union all "))
	err = briefly(ctx, conn, func() error {
		return pg.WithTimeout(ctx, conn, peekOlderFor, func() error {
			return conn.QueryRow(ctx, sql, name, pg.QuoteIdent(publication)).Scan(&older)
		})
	})
	if err == nil || gaveUp(err) {
		return older || err != nil, nil
	}
	described := DescribeOnSlot(name, "preview what slot "+quote(name)+" will send", err)
	if pg.IsRefusal(err) && !errors.Is(described, ErrInUse) && !errors.Is(described, ErrDenied) { // the server cannot decode that part
		return true, nil
	}
	return false, described
}

// AreEmpty reports whether the role can see that the tables have no rows. It is false if they are locked, unreadable or too
// large to read briefly.
func AreEmpty(ctx context.Context, conn *pgx.Conn, tables []Table) bool {
	scans, empty, err := scansOfUsedTables(ctx, conn, tables)
	if len(scans) > 0 {
		err = briefly(ctx, conn, func() error {
			return conn.QueryRow(ctx, "select not exists ("+strings.Join(scans, " union all ")+")").Scan(&empty)
		})
	}
	return empty && err == nil
}

// scansOfUsedTables returns a query of xmin for each table that may have had a row. known is false if one is unreadable.
func scansOfUsedTables(ctx context.Context, conn *pgx.Conn, tables []Table) (scans []string, known bool, err error) {
	names := make([]string, len(tables))
	for i, t := range tables {
		names[i] = t.Quoted()
	}
	var b pg.Batch
	var used []usedTable
	pg.Collect(&b, &used, usedTablesSQL, names)
	err = briefly(ctx, conn, func() error { return b.Inquire(ctx, conn) })
	if err != nil || len(used) == 0 {
		return nil, err == nil, err
	}
	for _, t := range used {
		if !t.Readable {
			return nil, false, nil
		}
		if err := pg.MayRead(ctx, conn, t.Quoted); err != nil {
			return nil, false, err
		}
		scans = append(scans, "select xmin from "+t.Quoted)
	}
	return scans, true, nil
}
