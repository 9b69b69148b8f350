package slot

import (
	"context"
	"errors"
	"math"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

const sequenceSQL = `
select name, coalesce(case when has_sequence_privilege(name, 'usage, select') then pg_sequence_last_value(name::regclass) end, -1)
  from pg_attribute a join pg_class c on c.oid = a.attrelid join pg_namespace n on n.oid = c.relnamespace
  left join pg_attrdef d on d.adrelid = a.attrelid and d.adnum = a.attnum
 cross join lateral (select coalesce(pg_get_serial_sequence(format('%I.%I', n.nspname, c.relname), a.attname),
                                     substring(pg_get_expr(d.adbin, d.adrelid) from 'nextval\(''(.+?)''::regclass\)'))) s (name)
 where a.attrelid = $1::bigint::oid and a.attname = $2 and name is not null`

// Sequence names the sequence that gives a column its values, quoted, and the last value that it
// gave; empty: none does. If the role may not read the sequence, last is the greatest value in the
// table. If it may not read that either, last is the greatest number that there is. After a
// failover to a standby that lacked the end of the WAL, or a restore, a sequence gives the same
// values once more.
func Sequence(ctx context.Context, conn *pgx.Conn, def *Definition, column string) (name string, last int64, err error) {
	err = pg.InquireRow(ctx, conn, sequenceSQL, int64(def.OID), column).Scan(&name, &last)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", 0, nil
	}
	if err != nil {
		return "", 0, pg.Describe(err)
	}
	if last < 0 && (checkSelected(ctx, conn, def.Table) != nil ||
		conn.QueryRow(ctx, "select coalesce(max("+pg.QuoteIdent(column)+")::bigint, 0) from "+def.quoted()).Scan(&last) != nil) {
		last = math.MaxInt64
	}
	return name, last, nil
}
