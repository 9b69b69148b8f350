package slot

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// Attachments describes the partitions that were tables of their own before they were attached to an outbox table.
// The rows that they had then have not passed the stream.
type Attachments struct {
	// Made is the transaction that created the outbox table. A dump or an upgrade changes it, and attaches everything again.
	Made uint32
	// Links has a number for each partition's OID, which changes when the partition is attached again.
	Links map[uint32]int64 `json:",omitempty"`
	// Unchecked are the partitions whose rows could not be read yet. Cleanup reads them itself.
	Unchecked []uint32 `json:",omitempty"`

	// Filled are the partitions in which this check has found rows from before the attachment.
	Filled []Table `json:"-"`
	// Omitted are the partitions whose new rows the server may leave out of the stream; see Info.OmitsAttached.
	Omitted []Table `json:"-"`
	// NeedsSession reports that the stream must restart after the attachments, which ends such an omission.
	NeedsSession bool `json:"-"`
}

// OmitsAttached reports whether the server is PostgreSQL 14. A session of it that has decoded a row of a table leaves out
// all later ones, even after that table was attached to a published one.
func (i *Info) OmitsAttached() bool { return i != nil && i.ServerVersion/10000 == 14 }

// notDetachingSQL is a condition on the link i. Polling runs on PostgreSQL 13, which lacks the column.
const notDetachingSQL = `to_jsonb(i) ->> 'inhdetachpending' is distinct from 'true'`

// attachedSQL lists the partitions of the tables $1 that were not created in their place. It locks no table.
//
// The latest link between a partition and the outbox table is its attachment. ATTACH PARTITION rewrites the entry of every
// column, whereas PARTITION OF writes them before the link. The entry of a system column is written only by CREATE TABLE.
var attachedSQL = `
with recursive tree (root, relid, link, xid, command) as (
  select inhparent, inhrelid, xmin::text::bigint, xmin, cmin::text::bigint from pg_inherits i where inhparent = any ($1::oid[]) and ` + notDetachingSQL + `
  union all
  select t.root, i.inhrelid, t.link + i.xmin::text::bigint, case when later then i.xmin else t.xid end,
         case when later then i.cmin::text::bigint else t.command end
    from tree t join pg_inherits i on i.inhparent = t.relid and ` + notDetachingSQL + `,
         lateral (select ` + pg.RowAge("i.xmin") + ` < ` + pg.RowAge("t.xid") + ` or i.xmin = t.xid and i.cmin::text::bigint > t.command) link (later))
select t.root, c.oid, n.nspname, c.relname, t.link, t.xid::text, t.command, made.xmin::text, made.xmin = t.xid,
       ` + pg.RowAge("t.xid") + ` <= since.age, ` + pg.RowAge("root.xmin") + ` <= since.age,
       coalesce(has_table_privilege(t.root, 'select') and not row_security_active(t.root), false)
  from tree t join pg_class c on c.oid = t.relid and c.relkind = 'r' and c.relispartition join pg_namespace n on n.oid = c.relnamespace
  join pg_attribute made on made.attrelid = c.oid and made.attnum = -1
  join pg_attribute root on root.attrelid = t.root and root.attnum = -1,
       (select ` + pg.AgeOf("nullif($2::text, '')::xid8") + `) since (age)
 where made.xmin <> t.xid or not exists (
         select from pg_attribute a
          where a.attrelid = c.oid and a.attnum > 0 and not a.attisdropped and a.xmin = t.xid and a.cmin::text::bigint < t.command)
 order by n.nspname, c.relname`

// attachment is a row of attachedSQL.
type attachment struct {
	Root, OID uint32
	Table
	Link    int64
	XID     string // the transaction that attached the partition
	Command int64  // the number of that command
	Creator string // the transaction that created the partition
	Created bool   // the same transaction created the partition
	// Recent and RecentRoot report that the partition was attached, and the outbox table created, since the look of the
	// previous Mark. Both hold if there is no such look.
	Recent, RecentRoot bool
	Readable           bool // the role may read the outbox table
}

// previous returns the result with which a check compares the attachments, or nil.
func (c coverage) previous() *Published {
	if c.noHistory {
		return nil
	}
	return cmp.Or(c.before, c.stored)
}

// addAttachedQuery adds attachedSQL to a batch, if a table is partitioned.
func (c coverage) addAttachedQuery(b *pg.Batch, tables tableSet, list *[]attachment) {
	roots := slices.DeleteFunc(tables.oids(), func(oid uint32) bool { return !tables[oid].Partitioned })
	if len(roots) == 0 {
		return
	}
	since := ""
	if previous := c.previous(); previous != nil && previous.Looked != nil {
		since = previous.Looked.OldestXID
	}
	pg.Collect(b, list, attachedSQL, roots, since)
}

// isNew reports whether a partition was attached to t since the previous check, which lists t as was, or not at all.
func (a attachment) isNew(t, was *PublishedTable) bool {
	if was != nil && was.Attached != nil {
		return was.Attached.Made == t.Made && was.Attached.Links[a.OID] != a.Link
	}
	if a.RecentRoot {
		return was == nil && t.Always // any other new table gets a gap for all its rows
	}
	return a.Recent
}

// checkAttached sets Attached in the partitioned tables, and reads the partitions that the previous check has not.
func (c coverage) checkAttached(ctx context.Context, conn *pgx.Conn, tables tableSet, list []attachment) error {
	for _, t := range tables {
		if t.Partitioned {
			t.Attached = &Attachments{Made: t.Made, Links: make(map[uint32]int64)}
		}
	}
	var known tableSet
	if previous := c.previous(); previous != nil {
		known = previous.ByOID()
	}
	var due []*partitionRows
	for _, a := range list {
		t := tables[a.Root]
		was := known[a.Root]
		t.Attached.Links[a.OID] = a.Link
		unchecked := was != nil && was.Attached != nil && slices.Contains(was.Attached.Unchecked, a.OID)
		switch {
		case known == nil, known[a.OID] != nil: // the rows of an outbox table are published
		case a.isNew(t, was):
			due = append(due, &partitionRows{attachment: a, root: t, isNew: true})
		case unchecked && a.Created && !a.Readable:
			t.Attached.Unchecked = append(t.Attached.Unchecked, a.OID)
		case unchecked:
			due = append(due, &partitionRows{attachment: a, root: t})
		}
	}
	if len(due) == 0 {
		return nil
	}
	version, err := serverVersion(ctx, conn)
	if err != nil {
		return err
	}
	limit := readPartitionsFor
	if c.patient {
		limit = time.Hour
	}
	if err := readPartitions(ctx, conn, due, time.Now().Add(limit)); err != nil {
		return err
	}
	for _, p := range due {
		p.root.Attached.add(p, &Info{ServerVersion: version})
	}
	return nil
}

// CheckPolledAttachments returns a copy of p, which describes a polled table with partitions, with its current attachments.
func (p *Published) CheckPolledAttachments(ctx context.Context, conn *pgx.Conn) (*Published, error) {
	c, table := coverage{before: p}, p.Tables[0]
	table.Partitioned = true
	tables := tableSet{table.OID: &table}
	var b pg.Batch
	var list []attachment
	c.addAttachedQuery(&b, tables, &list)
	err := b.Run(ctx, conn)
	if err == nil {
		err = c.checkAttached(ctx, conn, tables, list)
	}
	if err != nil {
		return nil, describe("check the attached partitions of the outbox", err)
	}
	now := *p
	now.Tables = slices.Clone(p.Tables)
	now.Tables[0].Attached = table.Attached
	return &now, nil
}

// add decides what follows from a partition's rows.
func (a *Attachments) add(p *partitionRows, server *Info) {
	switch {
	case p.found == olderRows, p.found == unreadableRows && !p.Created:
		a.Filled = append(a.Filled, p.Table)
	case p.found == postponedRows, p.found == unreadableRows: // partition managers create and attach empty tables in one transaction
		a.Unchecked = append(a.Unchecked, p.OID)
	}
	if !p.isNew || !server.OmitsAttached() || p.root.Tx != 0 {
		return
	}
	omitted := !p.Created || p.emptied || p.found == olderRows || p.found == postponedRows
	if omitted {
		a.Omitted = append(a.Omitted, p.Table)
	}
	a.NeedsSession = a.NeedsSession || omitted || p.found == unreadableRows
}

// checkSettled refuses a table that may have rows which neither the relay reads nor a recorded gap covers.
func (t *PublishedTable) checkSettled() error {
	if a := t.Attached; a == nil || len(a.Filled)+len(a.Omitted)+len(a.Unchecked) == 0 {
		return nil
	}
	return &Error{
		Kind: ErrTable, Text: "a partition that was attached to " + t.String() + " may have unpublished rows, and no relay has checked them",
		HintText: "start the relay, which needs SELECT on the table to check them",
	}
}

// CheckPolledSince is checkSettled for the polled table of a Mark, if its relay checks the attachments.
func CheckPolledSince(ctx context.Context, conn *pgx.Conn, mark string) error {
	before := marked(mark)
	if before == nil || len(before.Tables) != 1 || before.Tables[0].Attached == nil {
		return nil
	}
	before.Tables[0].Made = before.Tables[0].Attached.Made // a mark has it only there
	now, err := before.CheckPolledAttachments(ctx, conn)
	if err != nil {
		return err
	}
	return now.Tables[0].checkSettled()
}

// KeepAttachments copies the attachments of a polled table from a Mark, as the basis of the next check.
func (t *PublishedTable) KeepAttachments(mark string) {
	if before := marked(mark); before != nil && len(before.Tables) == 1 && before.Tables[0].OID == t.OID {
		t.Attached = before.Tables[0].Attached
	}
}
