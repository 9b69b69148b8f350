package tablescan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

const sequenceSQL = `
select name, coalesce(case when has_sequence_privilege(name, 'usage, select') then pg_sequence_last_value(name::regclass) end, -1)
  from pg_attribute a join pg_class c on c.oid = a.attrelid join pg_namespace n on n.oid = c.relnamespace
  left join pg_attrdef d on d.adrelid = a.attrelid and d.adnum = a.attnum
 cross join lateral (select coalesce(pg_get_serial_sequence(format('%I.%I', n.nspname, c.relname), a.attname),
                                     substring(pg_get_expr(d.adbin, d.adrelid) from 'nextval\(''(.+?)''::regclass\)'))) s (name)
 where a.attrelid = $1::bigint::oid and a.attname = $2 and name is not null`

// readSequence returns the sequence of a column, or "", and its last value, or -1 if that is unknown.
func readSequence(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, column string) (name string, last int64, err error) {
	err = pg.InquireRow(ctx, conn, sequenceSQL, int64(def.OID), column).Scan(&name, &last)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return "", 0, pg.Describe(err)
	}
	return name, last, nil
}

// Sequence returns the quoted name of the sequence that fills a column, or "", and its last value. If the role cannot
// read the sequence, last is the column's greatest value, or math.MaxInt64 if it cannot read the table either.
// A sequence can repeat values after a failover or a restore.
func Sequence(ctx context.Context, conn *pgx.Conn, def *catalog.Definition, column string) (name string, last int64, err error) {
	if name, last, err = readSequence(ctx, conn, def, column); err != nil {
		return "", 0, err
	}
	if last < 0 && (catalog.CheckSelected(ctx, conn, def.Table) != nil ||
		conn.QueryRow(ctx, "select coalesce(max("+pg.QuoteIdent(column)+")::bigint, 0) from "+def.Quoted()).Scan(&last) != nil) {
		last = math.MaxInt64
	}
	return name, last, nil
}

// disagreeSQL compares the numbers of some rows with their fallback order. It returns their range, whether the orders
// differ, whether concurrent writers cannot be the cause, and the block of the lowest number.
const disagreeSQL = `
select coalesce(min(n), 0), coalesce(max(n), 0), count(distinct n) < count(n) or coalesce(bool_or(by_number <> by_fallback), false),
       count(distinct n) < count(n) or coalesce(not %[4]t and max(n) - min(n) >= count(n) or bool_or(at < previous_at - interval '1 day'), false),
       coalesce(min((ctid::text::point)[0]::bigint) filter (where by_number = 1), 0)
  from (select ctid, %[2]s::bigint as n, %[5]s as at, lag(%[5]s) over numbers as previous_at,
               row_number() over numbers as by_number, row_number() over (order by %[3]s) as by_fallback
          from %[1]s window numbers as (order by %[2]s)) ranked`

// continuesSQL reports whether some blocks have one of the 100 numbers before a given one, and no number twice.
const continuesSQL = `
select count(*) filter (where %[2]s between %[3]d - 100 and %[3]d - 1) > 0 and count(distinct %[2]s) = count(%[2]s)
  from %[1]s where ctid >= '(%[4]d,0)' and ctid < '(%[5]d,0)'`

// suspectRestart returns the range of the rows' numbers, and whether they are out of order in a way that concurrent
// writers do not explain. A restart within a contiguous set either repeats one of its numbers, or yields its lowest
// one. That row then does not continue the numbers of the rows that are stored before it.
func (r rowSet) suspectRestart(ctx context.Context, k keys, number, at string) (least, greatest int64, suspect bool, err error) {
	var disagree, unexplained, continues bool
	var block int64
	err = r.query(ctx, fmt.Sprintf(disagreeSQL, r, number, k.fallbackOrder().By, r.contiguous, at), &least, &greatest, &disagree, &unexplained, &block)
	if err == nil && disagree && !unexplained {
		err = r.query(ctx, fmt.Sprintf(continuesSQL, fromClause(r.def), number, least, max(block-8, 0), block+8), &continues)
	}
	return least, greatest, disagree && !continues, err
}

const numberRangeSQL = `select coalesce(min(%[2]s)::bigint, 0), coalesce(max(%[2]s)::bigint, 0) from %[1]s`

// repeatedSQL checks all rows in a range of numbers. A restart shows as a duplicate, or as a row that is older than its
// predecessor by more than a transaction lasts. A row that an operator has restored has a newer transaction, and is fine.
const repeatedSQL = `
select coalesce(bool_or(n = previous_n or at < previous_at - interval '1 day' and age >= previous_age), false)
  from (select %[2]s as n, lag(%[2]s) over numbers as previous_n, %[3]s as at, lag(%[3]s) over numbers as previous_at,
               %[4]s as age, lag(%[4]s) over numbers as previous_age
          from %[1]s where %[2]s between %[5]d and %[6]d window numbers as (order by %[2]s)) pairs`

// sequenceRestarted reports whether a restart of the sequence makes the rows' numbers unfit as their order. The evidence
// may be among other rows. For a located set, the table is scanned only if the answer could matter.
func (r rowSet) sequenceRestarted(ctx context.Context, k keys) (restarted bool, err error) {
	if k.growing == "" || k.growing == k.written {
		return false, nil
	}
	number, at := pg.QuoteIdent(k.growing), noTime
	if column := cmp.Or(k.written, k.started); column != "" {
		at = pg.QuoteIdent(column)
	}
	var least, greatest int64
	possible := true
	if r.blocks == "" {
		err = r.query(ctx, fmt.Sprintf(numberRangeSQL, r, number), &least, &greatest)
	} else {
		least, greatest, possible, err = r.suspectRestart(ctx, k, number, at)
	}
	if err == nil && possible && least < greatest {
		err = r.query(ctx, fmt.Sprintf(repeatedSQL, fromClause(r.def), number, at, pg.RowAge("xmin"), least, greatest), &restarted)
	}
	if err != nil || restarted {
		return restarted, err
	}
	name, last, err := readSequence(ctx, r.conn, r.def, k.growing)
	return name != "" && last >= 0 && last < greatest, err
}
