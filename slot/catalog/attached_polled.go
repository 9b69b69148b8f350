package catalog

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

const (
	// readPartitionsFor is how long one check of a polled table reads attached partitions. The next check reads the rest.
	readPartitionsFor = 2 * time.Second
	// createdPages is how many pages are read of a partition that was created and attached in one transaction. That
	// transaction's rows are the first.
	createdPages = 1024
)

// CheckPolledAttachments returns a copy of p, which describes a polled table with partitions, with its current attachments.
func (p *Published) CheckPolledAttachments(ctx context.Context, conn *pgx.Conn) (*Published, error) {
	c, table, now := Coverage{Before: p}, p.Tables[0], *p
	table.Partitioned = true
	tables := tableSet{table.OID: &table}
	var b pg.Batch
	var list []attachment
	c.addAttachedQuery(&b, tables, &list)
	now.addServerRunQuery(&b)
	err := b.Inquire(ctx, conn)
	if err == nil {
		err = c.checkAttached(ctx, conn, tables, list, c.trustsCommands(&now))
	}
	if err != nil {
		return nil, Describe("check the attached partitions of the outbox", err)
	}
	now.Tables = slices.Clone(p.Tables)
	now.Tables[0].Attached = table.Attached
	return &now, nil
}

// checkPolled finds the partitions with rows that the cursor may have passed. It does not wait for a lock, and leaves
// those unchecked that it cannot read yet.
func (c Coverage) checkPolled(ctx context.Context, conn *pgx.Conn, tables tableSet, list []attachment) error {
	if len(list) == 0 {
		return nil
	}
	sizes, err := measurePartitions(ctx, conn, list)
	if err != nil {
		return err
	}
	deadline := time.Now().Add(readPartitionsFor)
	for i, a := range list {
		t, size := tables[a.Root], sizes[i]
		var filled, postponed bool
		switch {
		case size.Pages == 0:
		case size.locked, time.Now().After(deadline):
			postponed = true
		default:
			if filled, postponed, err = a.findPassedRows(ctx, conn, t, size.Pages); err != nil {
				return err
			}
		}
		if filled {
			t.Attached.Filled = append(t.Attached.Filled, Partition{Table: a.Table, OID: a.OID, Root: a.Root, Link: a.Link})
		}
		if postponed {
			t.Attached.Unchecked = append(t.Attached.Unchecked, a.OID)
		}
	}
	return nil
}

// passedRowsSQL finds a row of a transaction that is older than the attaching one, in the first $1 pages of a partition.
const passedRowsSQL = `select exists (select from %s where ctid < ('(' || $1::bigint || ',0)')::tid and %s and %s > %s)`

// findPassedRows reads a partition of the polled table t. One that it cannot read counts as filled, unless the attaching
// transaction created it, as partition managers do with empty tables.
func (a attachment) findPassedRows(ctx context.Context, conn *pgx.Conn, t *PublishedTable, pages int64) (filled, postponed bool, err error) {
	if pages < 0 || !a.Readable {
		return !a.Created, a.Created, nil
	}
	if a.Created {
		pages = min(pages, createdPages)
	}
	if err = pg.MayRead(ctx, conn, t.Quoted()); err == nil {
		err = briefly(ctx, conn, func() error {
			inPartition, err := InPartitions(ctx, conn, a.OID)
			if err != nil {
				return err
			}
			sql := fmt.Sprintf(passedRowsSQL, t.Quoted(), inPartition, pg.RowAge("tx::xid"), pg.RowAge(pg.QuoteLiteral(a.XID)+"::xid"))
			return conn.QueryRow(ctx, sql, pgx.QueryExecModeExec, pages).Scan(&filled)
		})
	}
	switch {
	case pg.IsLocked(err):
		return false, true, nil
	case pg.SQLState(err) == pgerrcode.QueryCanceled, pg.IsNotPlain(err), pg.IsRefusal(err):
		return !a.Created, a.Created, nil
	}
	return filled, false, err
}

// CheckPolledSince refuses the polled table of a Mark if it may have rows that neither its relay reads nor a recorded gap covers.
func CheckPolledSince(ctx context.Context, conn *pgx.Conn, mark string) error {
	before := Marked(mark)
	if before == nil || len(before.Tables) != 1 || before.Tables[0].Attached == nil {
		return nil
	}
	before.Tables[0].Made = before.Tables[0].Attached.Made // a mark has it only there
	now, err := before.CheckPolledAttachments(ctx, conn)
	if err != nil {
		return err
	}
	t := now.Tables[0]
	if len(t.Attached.Filled)+len(t.Attached.Unchecked) == 0 {
		return nil
	}
	return &problem.Error{
		Kind: ErrTable, Text: "a partition that was attached to " + t.String() + " may have unpublished rows, and no relay has checked them",
		Fix: problem.Plain("start the relay, which needs SELECT on the table to check them"),
	}
}

// KeepAttachments copies the attachments of p's polled table from a Mark, as the basis of the next check.
func (p *Published) KeepAttachments(mark string) {
	if before := Marked(mark); before != nil && len(before.Tables) == 1 && before.Tables[0].OID == p.Tables[0].OID {
		p.Tables[0].Attached = before.Tables[0].Attached
		p.ServerRun = before.ServerRun
	}
}
