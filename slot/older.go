package slot

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// peekOlderFor bounds how long MayHaveOlderRows reads the slot.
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

// streamsSinceSQL reports whether one of a slot's first transactions is as old as $3.
var streamsSinceSQL = `
select exists (select from pg_logical_slot_peek_binary_changes($1, null, 1000, 'proto_version', '1', 'publication_names', $2) change
                where change.xid <> '0' and ` + pg.RowAge("change.xid") + ` >= ` + pg.RowAge("$3::text::xid") + `)`

// MayHaveOlderRows reports whether the tables may have rows from before a slot whose beginning nobody has recorded. They
// have none if they are empty, or if the slot begins with their oldest row or earlier. It is true if the tables are
// locked, unreadable or too large to read briefly. If it needs a slot that is in use, the error is an ErrInUse.
func MayHaveOlderRows(ctx context.Context, conn *pgx.Conn, name, publication string, tables []Table) (bool, error) {
	oldest, known, err := oldestWriter(ctx, conn, tables)
	if gaveUp(err) || pg.IsNotPlain(err) || pg.IsRefusal(err) {
		return true, nil
	}
	if err != nil {
		return false, describe("check for rows that are older than slot "+quote(name), err)
	}
	if !known || oldest == "" {
		return !known, nil
	}
	var streamed bool
	err = pg.WithTimeout(ctx, conn, peekOlderFor, func() error {
		return conn.QueryRow(ctx, streamsSinceSQL, name, pg.QuoteIdent(publication), oldest).Scan(&streamed)
	})
	if err == nil || gaveUp(err) {
		return !streamed, nil
	}
	described := describeOnSlot(name, "preview what slot "+quote(name)+" will send", err)
	if pg.IsRefusal(err) && !errors.Is(described, ErrInUse) && !errors.Is(described, ErrDenied) { // the server cannot decode that part
		return true, nil
	}
	return false, described
}

// oldestWriter returns the oldest transaction that has a row in the tables, or "" if they are empty.
func oldestWriter(ctx context.Context, conn *pgx.Conn, tables []Table) (xid string, known bool, err error) {
	names := make([]string, len(tables))
	for i, t := range tables {
		names[i] = t.quoted()
	}
	var b pg.Batch
	var used []usedTable
	pg.Collect(&b, &used, usedTablesSQL, names)
	err = briefly(ctx, conn, func() error { return b.Inquire(ctx, conn) })
	if err != nil || len(used) == 0 {
		return "", err == nil, err
	}
	var scans []string
	for _, t := range used {
		if !t.Readable {
			return "", false, nil
		}
		if err := pg.MayRead(ctx, conn, t.Quoted); err != nil {
			return "", false, err
		}
		scans = append(scans, "select xmin from "+t.Quoted)
	}
	sql := "select coalesce((select xmin::text from (" + strings.Join(scans, " union all ") + ") r order by " + pg.RowAge("r.xmin") + " desc limit 1), '')"
	err = briefly(ctx, conn, func() error { return conn.QueryRow(ctx, sql).Scan(&xid) })
	return xid, err == nil, err
}
