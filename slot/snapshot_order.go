package slot

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Order is how the rows of a snapshot are sorted.
type Order struct {
	By string // the terms of order by
	// Exact says that events of one aggregate keep their order if their
	// transactions exclude each other, by a lock or by a version that is checked.
	// Else the order is that of the transaction ids. A transaction has its id
	// before it waits for a lock, so that two that wait at the same time can be
	// exchanged.
	Exact bool
}

// Order says in which order Rows gives the rows of a table. The heap says nothing:
// what was deleted leaves room for new rows. So it is, in this order,
//
//   - what SnapshotOptions.Order says
//   - a column that the server fills with a growing value at the moment of the
//     insert: from a sequence that gives its numbers one by one, or from
//     clock_timestamp()
//   - the time of the commit, where track_commit_timestamp keeps it
//   - the transaction id; inside a transaction, the statement
//
// A sequence that has begun again, as with RESTART or after copied rows, gives newer rows lower
// numbers. Then its column is passed over.
//
// A table that was restored from a dump came in one statement. There the column
// that is filled with now() decides, if there is one.
func (s *Snapshot) Order(ctx context.Context, def *Definition) (Order, error) {
	if order, known := s.orders[def.OID]; known {
		return order, nil
	}
	order, err := orderOf(ctx, s.conn, def, s.opt.Order, s.where(def))
	if err == nil {
		if s.orders == nil {
			s.orders = make(map[uint32]Order)
		}
		s.orders[def.OID] = order.Order
	}
	return order.Order, err
}

// namedOrder is an Order with a name that does not depend on its SQL.
type namedOrder struct {
	Order
	name string
}

// newOrder builds the order for sort keys in the form of stored.OrderName.
func newOrder(exact bool, keys ...string) namedOrder {
	terms := slices.Clone(keys)
	for i, key := range keys {
		switch key {
		case stored.ByCommitTime:
			terms[i] = "pg_xact_commit_timestamp(xmin) nulls first"
		case stored.ByTransaction:
			terms[i] = byTransaction
		case stored.ByLocation:
			terms[i] = "ctid"
		}
	}
	return namedOrder{Order{By: strings.Join(terms, ", "), Exact: exact}, stored.OrderName(keys)}
}

// orderOf is for the rows that where selects.
func orderOf(ctx context.Context, conn *pgx.Conn, def *Definition, by, where string) (namedOrder, error) {
	if by != "" {
		if slices.ContainsFunc(def.Columns, func(c Column) bool { return c.Name == by }) {
			by = pg.QuoteIdent(by)
		}
		return newOrder(true, by, stored.ByTransaction), nil
	}
	k, err := lookKeys(ctx, conn, def)
	if err != nil {
		return namedOrder{}, err
	}
	var sortKeys []string
	if k.tracked {
		sortKeys = append(sortKeys, stored.ByCommitTime)
	}
	sortKeys = append(sortKeys, stored.ByTransaction)
	if k.started != "" {
		sortKeys = append(sortKeys, pg.QuoteIdent(k.started))
	}
	if k.growing != "" {
		growing := pg.QuoteIdent(k.growing)
		again, err := k.begunAgain(ctx, conn, def, where)
		switch {
		case err != nil:
			return namedOrder{}, err
		case !again:
			return newOrder(true, growing), nil
		case k.written != "":
			return newOrder(true, pg.QuoteIdent(k.written), growing), nil
		}
		sortKeys = append(sortKeys, growing)
	}
	return newOrder(k.tracked, append(sortKeys, stored.ByLocation)...), nil
}

// againSQL gives the greatest number among the rows that are wanted, and whether the numbers up to it were
// given more than once: two rows have the same, or a row is older than the one with the number before, by more
// than a transaction lasts. One that an operator has put back has a younger transaction.
var againSQL = `
with wanted as (select min(%[1]s)::bigint as first, max(%[1]s)::bigint as last from %[2]s%[4]s)
select coalesce((select last from wanted), 0), coalesce(bool_or(n = before or at < was - interval '1 day' and age >= younger), false) from (
  select %[1]s as n, lag(%[1]s) over given as before, %[3]s as at, lag(%[3]s) over given as was, ` + pg.RowAge("xmin") + ` as age, lag(` + pg.RowAge("xmin") + `) over given as younger
    from %[2]s
   where (select first < last from wanted) and %[1]s between (select first from wanted) and (select last from wanted)
  window given as (order by %[1]s)) numbers`

// begunAgain says whether the sequence of the growing column has begun again since it gave the rows their
// numbers, of which where selects some.
func (k *keys) begunAgain(ctx context.Context, conn *pgx.Conn, def *Definition, where string) (again bool, err error) {
	if k.growing == "" || k.growing == k.written { // the server's clock
		return false, nil
	}
	at := "null::timestamptz"
	if k.written != "" || k.started != "" {
		at = pg.QuoteIdent(cmp.Or(k.written, k.started))
	}
	var greatest int64
	if err := conn.QueryRow(ctx, fmt.Sprintf(againSQL, pg.QuoteIdent(k.growing), def.from(), at, where)).Scan(&greatest, &again); err != nil {
		return false, describe("check whether the sequence values of "+def.String()+" reflect the order of its rows", err)
	}
	if again {
		return true, nil
	}
	name, last, err := Sequence(ctx, conn, def, k.growing)
	return name != "" && last < greatest, err
}

// keys are what tells the order of rows, and their time.
type keys struct {
	growing string // a column that grows with every insert
	started string // one that has the start of the transaction
	written string // one that has the moment of the insert
	tracked bool   // the server keeps the times of commits
}

func lookKeys(ctx context.Context, conn *pgx.Conn, def *Definition) (k keys, err error) {
	err = conn.QueryRow(ctx, orderSQL, int64(def.OID)).Scan(&k.growing, &k.started, &k.written, &k.tracked)
	if err == nil && k.tracked {
		k.tracked, err = pg.Answers(ctx, conn, "select pg_xact_commit_timestamp('2'::xid)") // the id of frozen rows
	}
	if err != nil {
		return k, describe("look up the order of "+def.String(), err)
	}
	return k, nil
}

// byTransaction sorts by age, because ids begin again after four billion.
var byTransaction = pg.RowAge("xmin") + " desc, cmin::text::bigint"

// filledSQL gives the columns, and what fills them. A
// sequence with a cache gives each session numbers of its own; one with a larger
// increment is one whose numbers the application divides up in the same way.
const filledSQL = `
with filled as (
  select a.attnum, a.attname, coalesce(pg_get_expr(d.adbin, d.adrelid), '') as by,
         (select min(q.seqcache) = 1 and min(q.seqincrement) = 1 from pg_sequence q
           where q.seqrelid in (select refobjid from pg_depend
                                 where classid = 'pg_attrdef'::regclass and objid = d.oid and refclassid = 'pg_class'::regclass)
              or q.seqrelid in (select objid from pg_depend
                                 where classid = 'pg_class'::regclass and refclassid = 'pg_class'::regclass
                                   and refobjid = a.attrelid and refobjsubid = a.attnum and deptype = 'i')) as one_by_one
    from pg_attribute a left join pg_attrdef d on d.adrelid = a.attrelid and d.adnum = a.attnum and a.attgenerated = ''
   where a.attrelid = $1::bigint::oid and a.attnum > 0 and not a.attisdropped)`

// orderSQL gives what is in keys.
const orderSQL = filledSQL + `
select coalesce((select attname::text from filled
                  where one_by_one and (by = '' or by like 'nextval(%')
                     or by like 'clock_timestamp()%'
                  order by one_by_one is true desc, attnum limit 1), ''),
       coalesce((select attname::text from filled
                  where by ~ '^(now\(\)|CURRENT_TIMESTAMP|LOCALTIMESTAMP|transaction_timestamp\(\))' order by attnum limit 1), ''),
       coalesce((select attname::text from filled where by like 'clock_timestamp()%' order by attnum limit 1), ''),
       current_setting('track_commit_timestamp')::boolean`

// NumberColumns names the column of a table that a sequence fills with numbers one by one, and that with the
// start of the transaction; empty: there is none.
func NumberColumns(ctx context.Context, conn *pgx.Conn, def *Definition) (number, started string, err error) {
	k, err := lookKeys(ctx, conn, def)
	if err != nil || k.growing == k.written {
		return "", k.started, err
	}
	return k.growing, k.started, nil
}
