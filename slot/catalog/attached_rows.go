package catalog

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// InPartitions returns a condition that selects the rows of some partitions in a query of the outbox table, on which a role
// has its privileges. Their constraints let the planner leave out the other partitions, and their locks.
func InPartitions(ctx context.Context, conn *pgx.Conn, oids ...uint32) (string, error) {
	numbers := make([]string, len(oids))
	for i, oid := range oids {
		numbers[i] = strconv.FormatUint(uint64(oid), 10)
	}
	array := "{" + strings.Join(numbers, ",") + "}"
	var bounds string
	err := conn.QueryRow(ctx, BoundsSQL, array).Scan(&bounds)
	return "tableoid = any ('" + array + "'::oid[])" + bounds, err
}

// partitionSizesSQL measures the partitions $1. TRUNCATE gives a table another file, and a vacuum that has removed its
// pages sets reltuples.
const partitionSizesSQL = `
select coalesce(pages, -1), coalesce(pages = 0 and (c.oid is null or c.relfilenode = c.oid and c.reltuples < 0), false)
  from unnest($1::oid[]) with ordinality p (oid, place) left join pg_class c using (oid),
       lateral (select case when c.oid is null then 0 else pg_relation_size(c.oid) / current_setting('block_size')::int end) size (pages)
 order by p.place`

// partitionSize is a row of partitionSizesSQL.
type partitionSize struct {
	Pages     int64 // -1 if unknown
	Unwritten bool  // the table has never had a row

	locked bool // the size is unknown only for the moment
}

// measurePartitions returns the sizes of some partitions. It does not wait for a lock.
func measurePartitions(ctx context.Context, conn *pgx.Conn, list []attachment) (sizes []partitionSize, err error) {
	oids := make([]uint32, len(list))
	for i, a := range list {
		oids[i] = a.OID
	}
	var b pg.Batch
	pg.Collect(&b, &sizes, partitionSizesSQL, oids)
	err = briefly(ctx, conn, func() error { return b.Inquire(ctx, conn) })
	if gaveUp(err) {
		return slices.Repeat([]partitionSize{{Pages: -1, locked: true}}, len(list)), nil
	}
	return sizes, err
}

// briefSettingsSQL keeps a read of an outbox table from delaying the stream. It leaves the planner only scans by position.
const briefSettingsSQL = `
set local lock_timeout = '100ms'; set local statement_timeout = '3s'; set local jit = off;
set local enable_seqscan = off; set local enable_indexscan = off; set local enable_bitmapscan = off`

// briefly calls read with briefSettingsSQL, which apply until the transaction ends.
func briefly(ctx context.Context, conn *pgx.Conn, read func() error) error {
	within := pg.InTransaction
	if conn.PgConn().TxStatus() != 'I' {
		within = pg.Savepoint
	}
	return within(ctx, conn, func() error {
		if _, err := conn.Exec(ctx, briefSettingsSQL); err != nil {
			return err
		}
		return read()
	})
}

// gaveUp reports whether a statement has met a lock or its timeout.
func gaveUp(err error) bool {
	return pg.IsLocked(err) || pg.SQLState(err) == pgerrcode.QueryCanceled
}

// BoundsSQL returns a condition that every row of the partitions $1 meets. Without it, the server looks for each ctid in
// every partition.
var BoundsSQL = `select ' and (' || string_agg(` + pg.PartitionBounds("p.oid") + `, ' or ') || ')' from unnest($1::text::oid[]) p (oid)`
