package slot

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

const (
	// readPartitionsFor is how long one check of a relay reads attached partitions. The next check reads the rest.
	readPartitionsFor = 2 * time.Second
	// createdPages is how many pages are read of a partition that was created and attached in one transaction. That
	// transaction's rows are the first.
	createdPages = 1024
)

// rowsFound is what an attached partition is known to hold.
type rowsFound uint8

const (
	postponedRows  rowsFound = iota // the partition was locked, or time ran out
	noOlderRows                     // it has no row from before the attachment
	olderRows                       // it has such rows, or is too large to rule them out
	unreadableRows                  // it has had rows, which the role cannot read
)

// partitionRows is an attached partition with what readPartitions finds in it.
type partitionRows struct {
	attachment
	root  *PublishedTable
	isNew bool // the previous check did not know the attachment

	size    partitionSize
	found   rowsFound
	emptied bool // a row was removed, possibly before the attachment
}

// partitionSizesSQL measures the partitions $1. Pages is -1 if the server refuses to show it.
const partitionSizesSQL = `
select coalesce(pages, -1), case when pages > 0 then coalesce(pg_get_partition_constraintdef(p.oid), 'true') else '' end,
       coalesce(pg_stat_get_tuples_deleted(p.oid) > 0, false)
  from unnest($1::oid[]) with ordinality p (oid, place),
       lateral (select case when exists (select from pg_class c where c.oid = p.oid)
                            then pg_relation_size(p.oid) / current_setting('block_size')::int else 0 end) size (pages)
 order by p.place`

// partitionSize is a row of partitionSizesSQL.
type partitionSize struct {
	Pages   int64
	Bounds  string // the partition's constraint, as SQL
	HasDead bool   // according to the statistics
}

// readPartitions finds out which partitions have rows from before their attachment. It does not wait for a lock.
func readPartitions(ctx context.Context, conn *pgx.Conn, list []*partitionRows, deadline time.Time) error {
	oids := make([]uint32, len(list))
	for i, p := range list {
		oids[i] = p.OID
	}
	var b pg.Batch
	var sizes []partitionSize
	pg.Collect(&b, &sizes, partitionSizesSQL, oids)
	err := briefly(ctx, conn, func() error { return b.Inquire(ctx, conn) })
	if gaveUp(err) {
		return nil
	}
	if err != nil {
		return err
	}
	access := make(map[uint32]error) // checking a table's owner is expensive
	for i, p := range list {
		p.size = sizes[i]
		switch {
		case p.size.Pages == 0:
			p.found = noOlderRows
			continue
		case p.size.Pages < 0, !p.Readable:
			p.found = unreadableRows
			p.emptied = p.size.HasDead
			continue
		case time.Now().After(deadline):
			continue
		}
		err, checked := access[p.Root]
		if !checked {
			err = pg.MayRead(ctx, conn, p.root.quoted())
			access[p.Root] = err
		}
		if err == nil {
			err = briefly(ctx, conn, func() error { return p.read(ctx, conn) })
		}
		switch {
		case gaveUp(err):
		case pg.IsNotPlain(err), pg.IsRefusal(err):
			p.found = unreadableRows
		case err != nil:
			return err
		}
	}
	return nil
}

// olderRowsSQL reads the first $1 pages of a partition through the outbox table, on which the role has its privileges.
// The partition's constraint lets the planner leave out the other partitions, and their locks.
const olderRowsSQL = `
with r as not materialized (
  select ctid, cmin, %[1]s as writer from %[2]s outbox where ctid < ('(' || $1::bigint || ',0)')::tid and tableoid = $2::bigint::oid and (%[3]s))
select exists (select from r where %[4]s), not exists (select from r where ctid = '(0,1)')`

// read sets found and emptied from the partition's rows.
func (p *partitionRows) read(ctx context.Context, conn *pgx.Conn) error {
	attached := pg.QuoteLiteral(p.XID) + "::xid"
	writer := "xmin"
	earlier := pg.RowAge("r.writer") + " > " + pg.RowAge(attached)
	older := fmt.Sprintf("r.writer = %s and r.cmin::text::bigint < %d", attached, p.Command)
	switch {
	case p.root.Tx != 0: // polling finds the rows of the attaching transaction
		writer, older = "tx::xid", earlier
	case !p.Created: // otherwise an older transaction can only have written to the table after the attachment
		// The creator had ended before the attachment even if its id is the higher one, as that of a savepoint is.
		older += " or " + earlier + " or r.writer = " + pg.QuoteLiteral(p.Creator) + "::xid"
	}
	pages := p.size.Pages
	if p.Created {
		pages = min(pages, createdPages)
	}
	var hasOlder bool
	sql := fmt.Sprintf(olderRowsSQL, writer, p.root.quoted(), p.size.Bounds, older)
	err := conn.QueryRow(ctx, sql, pgx.QueryExecModeExec, pages, int64(p.OID)).Scan(&hasOlder, &p.emptied)
	switch {
	case hasOlder, pg.SQLState(err) == pgerrcode.QueryCanceled && !p.Created:
		p.found = olderRows
	case err == nil:
		p.found = noOlderRows
	}
	return err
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
