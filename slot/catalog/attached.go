package catalog

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
)

// Attachments describes the partitions of an outbox table. The rows that a table had when it was attached have not
// passed the stream, and nothing in PostgreSQL distinguishes them from later rows. The relay compares them with Kafka.
type Attachments struct {
	// Made is the transaction that created the outbox table. A dump or an upgrade changes it, and attaches everything again.
	Made uint32
	// Links has a number for each partition's OID, which changes when the partition is attached again.
	Links map[uint32]int64 `json:",omitempty"`
	// Complete is false in a stored mark whose Links omit the partitions that were created in their place.
	Complete bool `json:",omitempty"`
	// Unchecked are the partitions whose comparison is pending. Cleanup keeps their rows.
	Unchecked []uint32 `json:",omitempty"`
	// Since has a transaction id for some unchecked and detached partitions. Older rows were in the outbox at an earlier check.
	Since map[uint32]string `json:",omitempty"`
	// Detached are the partitions that left the outbox most recently. A dropped one is among them too.
	Detached []uint32 `json:",omitempty"`

	// Pending describes the partitions in Unchecked.
	Pending []Partition `json:"-"`
	// Filled are the partitions of a polled table in which this check has found rows from before the attachment.
	Filled []Partition `json:"-"`
	// Omitted are the partitions whose new rows the server may leave out of the stream; see OmitsAttached.
	Omitted []Partition `json:"-"`
	// NeedsSession reports that the stream must restart after the attachments, which ends such an omission.
	NeedsSession bool `json:"-"`

	interrupted bool // the table has been outside the publication since, so its partitions may have rows that no check has covered
}

// Partition is one attachment of a partition to an outbox table.
type Partition struct {
	Table
	OID   uint32
	Root  uint32 // the OID of the outbox table
	Link  int64  // see Attachments.Links
	Since string // see Attachments.Since; empty if rows of any age may be unpublished
}

// mostDetached bounds Attachments.Detached. A partition that returns after it was forgotten is compared as a whole.
const mostDetached = 100

// OmitsAttached reports whether a server_version_num is PostgreSQL 14's. A session of it that has decoded a row of a table
// leaves out all later ones, even after that table was attached to a published one.
func OmitsAttached(version int) bool { return version/10000 == 14 }

// notDetachingSQL is a condition on the link i. Polling runs on PostgreSQL 13, which lacks the column.
const notDetachingSQL = `to_jsonb(i) ->> 'inhdetachpending' is distinct from 'true'`

// inPlaceSQL is a condition on the link i: its table was created as a partition.
//
// ATTACH PARTITION rewrites the entry of every column, whereas PARTITION OF writes them before the link. The entry of a
// system column is written only by CREATE TABLE. A change that was rolled back leaves an xmax, and has overwritten cmin.
const inPlaceSQL = `i.xmax = '0' and exists (
  select from pg_attribute made join pg_attribute a using (attrelid)
   where attrelid = i.inhrelid and made.attnum = -1 and made.xmin = i.xmin
     and a.attnum > 0 and not a.attisdropped and a.xmin = i.xmin and a.xmax = '0' and a.cmin::text::bigint < i.cmin::text::bigint)`

// attachedSQL lists the partitions of the tables $1. It locks no table.
//
// A subpartition is in its place only if all its ancestors are, because transaction ids do not show whether it was created
// before or after the attachment of one of them.
var attachedSQL = `
with recursive tree (root, relid, link, xid, in_place) as (
  select inhparent, inhrelid, xmin::text::bigint, xmin, ` + inPlaceSQL + `
    from pg_inherits i where inhparent = any ($1::oid[]) and ` + notDetachingSQL + `
  union all
  select t.root, i.inhrelid, t.link + i.xmin::text::bigint,
         case when ` + pg.RowAge("i.xmin") + ` < ` + pg.RowAge("t.xid") + ` then i.xmin else t.xid end, t.in_place and ` + inPlaceSQL + `
    from tree t join pg_inherits i on i.inhparent = t.relid and ` + notDetachingSQL + `)
select t.root, c.oid, n.nspname, c.relname, t.link, t.xid::text, made.xmin = t.xid, t.in_place,
       ` + pg.RowAge("t.xid") + ` <= since.age, ` + pg.RowAge("root.xmin") + ` <= since.age,
       coalesce(has_table_privilege(t.root, 'select') and not row_security_active(t.root), false)
  from tree t join pg_class c on c.oid = t.relid and c.relkind = 'r' and c.relispartition join pg_namespace n on n.oid = c.relnamespace
  join pg_attribute made on made.attrelid = c.oid and made.attnum = -1
  join pg_attribute root on root.attrelid = t.root and root.attnum = -1,
       (select ` + pg.AgeOf("nullif($2::text, '')::xid8") + `) since (age)
 order by n.nspname, c.relname`

// attachment is a row of attachedSQL.
type attachment struct {
	Root, OID uint32
	Table
	Link    int64
	XID     string // the youngest transaction that attached the partition or an ancestor
	Created bool   // the same transaction created the partition
	InPlace bool   // it and its ancestors were created as partitions, by command numbers; see coverage.trustsCommands
	// Recent and RecentRoot report that the partition was attached, and the outbox table created, since the look of the
	// previous Mark. Both hold if there is no such look.
	Recent, RecentRoot bool
	Readable           bool // the role may read the outbox table
}

// previous returns the result with which a check compares the attachments, or nil.
func (c Coverage) previous() *Published {
	if c.NoHistory {
		return nil
	}
	return cmp.Or(c.Before, c.Stored)
}

// previousTables returns the tables of the previous check. They include the partitioned ones that were published earlier
// and waited then, because a table's own gap does not cover the older rows of its partitions.
func (c Coverage) previousTables() tableSet {
	previous := c.previous()
	if previous == nil {
		return nil
	}
	known := previous.ByOID()
	for _, t := range previous.Waiting {
		if t.Attached != nil {
			attached := *t.Attached
			attached.interrupted = true
			known[t.OID] = &PublishedTable{Table: t.Table, OID: t.OID, Attached: &attached}
		}
	}
	return known
}

// waitingTables returns the selection's waiting tables, each with the attachments that it had when it was last published.
func (c Coverage) waitingTables() []WaitingTable {
	list := slices.Clone(c.Selection.Waiting)
	if len(list) == 0 {
		return list
	}
	known := c.previousTables()
	for i, t := range list {
		if known[t.OID] != nil {
			list[i].Attached = known[t.OID].Attached
		}
	}
	return list
}

// previousXID returns the oldest running transaction of the previous check, or "".
func (c Coverage) previousXID() string {
	if previous := c.previous(); previous != nil && previous.Looked != nil {
		return previous.Looked.OldestXID
	}
	if c.BeforeAt != nil {
		return c.BeforeAt.OldestXID
	}
	return ""
}

// addAttachedQuery adds attachedSQL to a batch, if a table is partitioned.
func (c Coverage) addAttachedQuery(b *pg.Batch, tables tableSet, list *[]attachment) {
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

// isNew reports whether a partition has joined t since the previous check, which lists t as was, or not at all.
// first is set if that check lists no table, as after the script of init.
func (a attachment) isNew(t, was *PublishedTable, first bool) bool {
	switch {
	case was != nil && was.Attached != nil && was.Attached.Made != t.Made:
		return false
	case was != nil && was.Attached != nil:
		link, listed := was.Attached.Links[a.OID]
		return link != a.Link && (listed || was.Attached.Complete || a.Recent && !a.InPlace)
	case a.RecentRoot:
		return was == nil && t.Always || first && !a.InPlace // any other new table gets a gap for all its rows
	}
	return a.Recent
}

// checkAttached sets Attached in the partitioned tables. trusted is the result of trustsCommands.
func (c Coverage) checkAttached(ctx context.Context, conn *pgx.Conn, tables tableSet, list []attachment, trusted bool) error {
	for _, t := range tables {
		if t.Partitioned {
			t.Attached = &Attachments{Made: t.Made, Links: make(map[uint32]int64), Complete: true, Since: make(map[uint32]string)}
		}
	}
	for _, a := range list {
		tables[a.Root].Attached.Links[a.OID] = a.Link
	}
	if c.previous() == nil {
		return nil
	}
	known := c.previousTables()
	for _, t := range tables {
		if was := known[t.OID]; t.Attached != nil && was != nil && was.Attached != nil {
			t.Attached.keepDetached(was.Attached, c.previousXID())
		}
	}
	var joined, polled []attachment
	for _, a := range list {
		t, was := tables[a.Root], known[a.Root]
		isNew := a.isNew(t, was, len(known) == 0) && (!a.InPlace || !trusted)
		unchecked := was != nil && was.Attached != nil && slices.Contains(was.Attached.Unchecked, a.OID)
		switch {
		case known[a.OID] != nil, !isNew && !unchecked: // the rows of an outbox table are published
		case t.Tx != 0:
			polled = append(polled, a)
		case isNew:
			joined = append(joined, a)
		case c.Compared[a.OID] != a.Link:
			t.Attached.addPending(c.partition(a, t, was))
		}
	}
	if err := c.checkPolled(ctx, conn, tables, polled); err != nil || len(joined) == 0 {
		return err
	}
	return c.checkJoined(ctx, conn, tables, known, joined)
}

// checkJoined decides by their sizes which of the new attachments need a comparison, a backfill or a new session.
func (c Coverage) checkJoined(ctx context.Context, conn *pgx.Conn, tables, known tableSet, joined []attachment) error {
	version, err := serverVersion(ctx, conn)
	if err != nil {
		return err
	}
	sizes, err := measurePartitions(ctx, conn, joined)
	if err != nil {
		return err
	}
	omits := OmitsAttached(version)
	for i, a := range joined {
		t := tables[a.Root]
		p := c.partition(a, t, known[a.Root])
		if sizes[i].Pages != 0 {
			t.Attached.addPending(p)
		}
		t.Attached.NeedsSession = omits
		if omits && !sizes[i].Unwritten {
			t.Attached.Omitted = append(t.Attached.Omitted, p)
		}
	}
	return nil
}

// partition describes an attachment to t, which the previous check lists as was, or not at all.
func (c Coverage) partition(a attachment, t, was *PublishedTable) Partition {
	p := Partition{Table: a.Table, OID: a.OID, Root: a.Root, Link: a.Link}
	if was != nil && was.Attached != nil && was.Attached.Made == t.Made {
		p.Since = was.Attached.accountedBefore(a.OID, c.previousXID())
	}
	return p
}

// accountedBefore returns a transaction id such that a table's older rows have passed the stream, a comparison or a gap.
// It is empty if there is none. xid is the oldest running transaction of the check that has produced a.
func (a *Attachments) accountedBefore(oid uint32, xid string) string {
	if _, attached := a.Links[oid]; attached && !a.interrupted && !slices.Contains(a.Unchecked, oid) {
		return xid
	}
	return a.Since[oid]
}

// addPending adds a partition to those whose comparison is pending.
func (a *Attachments) addPending(p Partition) {
	a.Unchecked = append(a.Unchecked, p.OID)
	a.Pending = append(a.Pending, p)
	if p.Since != "" {
		a.Since[p.OID] = p.Since
	}
}

// keepDetached remembers the partitions that earlier checks had and this one lacks. An operator's script can span several
// checks between its DETACH and its ATTACH.
func (a *Attachments) keepDetached(was *Attachments, xid string) {
	if was.Made != a.Made {
		return
	}
	gone := slices.DeleteFunc(slices.Concat(was.Detached, slices.Sorted(maps.Keys(was.Links))), func(oid uint32) bool {
		_, attached := a.Links[oid]
		return attached || was.accountedBefore(oid, xid) == ""
	})
	a.Detached = gone[max(0, len(gone)-mostDetached):]
	for _, oid := range a.Detached {
		a.Since[oid] = was.accountedBefore(oid, xid)
	}
}

// PendingPartitions returns the partitions whose rows are yet to be compared with Kafka. p may be nil.
func (p *Published) PendingPartitions() (list []Partition) {
	if p == nil {
		return nil
	}
	for _, t := range p.Tables {
		if t.Attached != nil {
			list = append(list, t.Attached.Pending...)
		}
	}
	return list
}
