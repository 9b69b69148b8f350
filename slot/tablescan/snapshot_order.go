package tablescan

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/slot/catalog"
)

// Order is how rows are sorted.
type Order struct {
	By string // the terms of ORDER BY
	// Exact reports that an aggregate's events keep their order if a lock or a version check serializes their
	// transactions. Otherwise transaction ids decide, and two transactions that wait for the same lock can be swapped.
	Exact bool
	// Replayed reports that the order within a transaction rests on command ids, which the WAL does not record, and that
	// the server may have its rows from the WAL, as after a failover. Such an order is not Exact.
	Replayed bool
}

// Order returns the order in which Rows reads a table. Physical order means nothing, because space is reused.
// The first of these that is available decides:
//
//   - SnapshotOptions.Order
//   - a column filled by a sequence with CACHE 1 and INCREMENT 1, unless that was restarted
//   - a column filled by clock_timestamp()
//   - the commit time, with track_commit_timestamp
//   - the transaction id, the statement, and then a column filled by now(), which orders a restored dump
func (s *Snapshot) Order(ctx context.Context, def *catalog.Definition) (Order, error) {
	state := s.stateOf(def)
	if state.order.By != "" {
		return state.order.Order, nil
	}
	rows, err := s.wanted(ctx, def)
	if err != nil {
		return Order{}, err
	}
	order, err := rows.order(ctx, s.opt.Order)
	if err == nil {
		state.order = order
	}
	return state.order.Order, err
}

// namedOrder is an Order with a name that does not depend on its SQL.
type namedOrder struct {
	Order
	name   string
	unique bool // no two rows tie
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
	return namedOrder{Order: Order{By: strings.Join(terms, ", "), Exact: exact}, name: stored.OrderName(keys)}
}

// configuredOrder returns the order for a column or an expression that the user has chosen.
func configuredOrder(def *catalog.Definition, by string) namedOrder {
	if def.HasColumn(by) {
		by = pg.QuoteIdent(by)
	}
	return newOrder(true, by, stored.ByTransaction)
}

// order chooses the order of the rows, as Snapshot.Order describes.
func (r rowSet) order(ctx context.Context, configured string) (namedOrder, error) {
	if configured != "" {
		return configuredOrder(r.def, configured), nil
	}
	k, err := lookKeys(ctx, r.conn, r.def)
	if err != nil {
		return namedOrder{}, err
	}
	restarted, err := r.sequenceRestarted(ctx, k)
	if err != nil {
		return namedOrder{}, err
	}
	if k.growing == "" || restarted {
		order := k.fallbackOrder()
		if k.written == "" {
			order.Replayed, err = hasReplayed(ctx, r.conn)
			order.Exact = order.Exact && !order.Replayed
		}
		return order, err
	}
	order := newOrder(true, pg.QuoteIdent(k.growing))
	order.unique = k.growing != k.written
	return order, nil
}

// hasReplayed reports whether the server is a standby, or was promoted or restored. It is false if the server refuses the query.
func hasReplayed(ctx context.Context, conn *pgx.Conn) (replayed bool, err error) {
	const sql = `select case when pg_is_in_recovery() then true else left(pg_walfile_name(pg_current_wal_lsn()), 8) <> '00000001' end`
	err = pg.Savepoint(ctx, conn, func() error { return conn.QueryRow(ctx, sql).Scan(&replayed) })
	if err != nil && !pg.IsRefusal(err) {
		return false, catalog.Describe("look up the server's timeline", err)
	}
	return replayed, nil
}

// OrderIsReplayed reports whether a table has no column that orders its rows, and Order.Replayed holds for the server.
func OrderIsReplayed(ctx context.Context, conn *pgx.Conn, def *catalog.Definition) (bool, error) {
	k, err := lookKeys(ctx, conn, def)
	if err != nil || k.growing != "" {
		return false, err
	}
	return hasReplayed(ctx, conn)
}

// keys are the columns that record the order and the time of rows. Each may be empty.
type keys struct {
	growing string // increases with every insert
	started string // the start of the transaction
	written string // the moment of the insert
	rowTime string // the column that dates a row
	tracked bool   // the server keeps commit times
}

// fallbackOrder returns the order that does not rely on a sequence.
func (k keys) fallbackOrder() namedOrder {
	if k.written != "" {
		return newOrder(true, pg.QuoteIdent(k.written), pg.QuoteIdent(k.growing))
	}
	by := []string{stored.ByTransaction}
	if k.tracked {
		by = []string{stored.ByCommitTime, stored.ByTransaction}
	}
	for _, column := range []string{k.started, k.growing} {
		if column != "" {
			by = append(by, pg.QuoteIdent(column))
		}
	}
	return newOrder(k.tracked, append(by, stored.ByLocation)...)
}

// keysKey names the results of lookKeys on the connection of a Snapshot, whose view of the catalog does not change.
const keysKey = "walpost.keys"

// rememberKeys makes lookKeys query each table once on a connection.
func rememberKeys(conn *pgx.Conn) { conn.PgConn().CustomData()[keysKey] = make(map[uint32]keys) }

// lookKeys finds the columns that order and date a table's rows.
func lookKeys(ctx context.Context, conn *pgx.Conn, def *catalog.Definition) (k keys, err error) {
	remembered, _ := conn.PgConn().CustomData()[keysKey].(map[uint32]keys)
	k, isKnown := remembered[def.OID]
	if isKnown {
		return k, nil
	}
	err = conn.QueryRow(ctx, orderSQL, int64(def.OID)).Scan(&k.growing, &k.started, &k.written, &k.rowTime, &k.tracked)
	if err == nil && k.tracked {
		k.tracked, err = pg.Answers(ctx, conn, "select pg_xact_commit_timestamp('2'::xid)") // the id of frozen rows
	}
	if err != nil {
		return k, catalog.Describe("look up the order of "+def.String(), err)
	}
	if remembered != nil {
		remembered[def.OID] = k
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
         a.atttypid in ('timestamp'::regtype, 'timestamptz'::regtype) as is_timestamp,
         (select min(q.seqcache) = 1 and min(q.seqincrement) = 1 from pg_sequence q
           where q.seqrelid in (select refobjid from pg_depend
                                 where classid = 'pg_attrdef'::regclass and objid = d.oid and refclassid = 'pg_class'::regclass)
              or q.seqrelid in (select objid from pg_depend
                                 where classid = 'pg_class'::regclass and refclassid = 'pg_class'::regclass
                                   and refobjid = a.attrelid and refobjsubid = a.attnum and deptype = 'i')) as one_by_one
    from pg_attribute a left join pg_attrdef d on d.adrelid = a.attrelid and d.adnum = a.attnum and a.attgenerated = ''
   where a.attrelid = $1::bigint::oid and a.attnum > 0 and not a.attisdropped)`

// Patterns for column names in lower case and without separators.
const (
	// insertTimeName matches created_at and its spellings.
	insertTimeName = `creat|insert|^added`
	// movingTimeName matches times that are set ahead of the insert, or are changed after it.
	movingTimeName = `next|attempt|retry|availab|schedul|visib|^due|delay|defer|notbefore|after|until|expir|deadline|^lock|lease|claim|` +
		`updat|modif|chang|^last|process|publish|deliver|dispatch|complet|^sen[dt]|^run|execut`
)

// orderSQL gives what is in keys. It ranks the columns that default to the clock by their names. A created_at that
// the application fills is the row's time only in place of a moving one.
const orderSQL = filledSQL + `,
named as (
  select attnum, attname, by, regexp_replace(lower(attname::text), '[^a-z]', '', 'g') as word,
         by ~ '^(now\(\)|CURRENT_TIMESTAMP|LOCALTIMESTAMP|(transaction|clock)_timestamp\(\))' as by_clock, is_timestamp
    from filled),
times as (
  select attnum, attname, by_clock, by like 'clock_timestamp()%' as at_insert,
         case when not by_clock then 3 when word ~ '` + insertTimeName + `' then 1 when word ~ '` + movingTimeName + `' then 4 else 2 end as rank
    from named where by_clock or is_timestamp and word ~ '` + insertTimeName + `'),
clocks as (select * from times where by_clock and (rank < 3 or not exists (select from times where rank < 3))),
written as (select attname::text from clocks where at_insert order by rank, attnum limit 1)
select coalesce((select attname::text from filled where one_by_one and (by = '' or by like 'nextval(%') order by attnum limit 1),
                (table written), ''),
       coalesce((select attname::text from clocks where not at_insert order by rank, attnum limit 1), ''),
       coalesce((table written), ''),
       coalesce((select attname::text from times where exists (table clocks) order by rank, at_insert desc, attnum limit 1), ''),
       current_setting('track_commit_timestamp')::boolean`

// NumberColumns names the column of a table that a sequence fills with numbers one by one, and that with the
// start of the transaction; empty: there is none.
func NumberColumns(ctx context.Context, conn *pgx.Conn, def *catalog.Definition) (number, started string, err error) {
	k, err := lookKeys(ctx, conn, def)
	if err != nil || k.growing == k.written {
		return "", k.started, err
	}
	return k.growing, k.started, nil
}
