package tablescan

import (
	"cmp"
	"context"
	"fmt"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// Anchor is what a table still has from before WrittenSince.
type Anchor struct {
	// Older says that the table has rows of older transactions, so its transaction ids are meaningful.
	Older bool
	// Kept says that the rows published last are still there, so the table was not truncated since.
	Kept bool
	// NeverTruncated says that no TRUNCATE has bypassed the server's delete counter. It is always true of a
	// partitioned table, whose partitions the caller has to check.
	NeverTruncated bool
}

// subtransactions is how far after a transaction's id the rows of its savepoints are looked for.
const subtransactions = 64

var neverTruncatedSQL = "select " + pg.NeverTruncated("$1::bigint::oid")

// Anchor checks a table for rows from before WrittenSince. recent names the transaction published last
// from each table. For a table that it does not name, any older row counts.
func (s *Snapshot) Anchor(ctx context.Context, def *catalog.Definition, recent map[string]string) (Anchor, error) {
	a := Anchor{NeverTruncated: true}
	if !def.Partitioned {
		if err := s.conn.QueryRow(ctx, neverTruncatedSQL, int64(def.OID)).Scan(&a.NeverTruncated); err != nil {
			return a, catalog.Describe("check whether "+def.String()+" was truncated", err)
		}
	}
	if s.opt.WrittenSince == "" {
		return a, nil
	}
	xid, named := recent[def.String()]
	if named { // one scan finds both the gap and its anchor, with one comparison for each row
		gapAge, anchorAge := pg.AgeOf(pg.QuoteLiteral(s.opt.WrittenSince)+"::xid8"), pg.RowAge(pg.QuoteLiteral(xid)+"::xid")
		if err := s.locate(ctx, def, fmt.Sprintf("%s <= (select greatest(%s, %s))", pg.RowAge("xmin"), gapAge, anchorAge)); err != nil {
			return a, err
		}
	}
	var err error
	if a.Older, _, err = s.checkIDs(ctx, def); err != nil || !named {
		a.Kept = a.Older
		return a, err
	}
	following := 0 // without older rows, a later id may be that of a row in the gap
	if a.Older {
		following = subtransactions
	}
	anchor := s.all(def).where(writtenBy(xid, following))
	anchor.blocks = s.stateOf(def).blocks
	a.Kept, err = anchor.exists(ctx)
	return a, err
}

// writtenBy returns the condition for the rows of a transaction and of a number of following ones.
func writtenBy(xid string, following int) string {
	return fmt.Sprintf("(select %s) - %s between 0 and %d", pg.RowAge(pg.QuoteLiteral(xid)+"::xid"), pg.RowAge("xmin"), following)
}

// copiedSQL finds a bulk copy: one transaction whose rows have times that span more than an hour.
const copiedSQL = `select exists (select from %[1]s group by xmin::text having max(%[2]s) > min(%[2]s) + interval '1 hour')`

// checkIDs reports whether transaction ids separate the gap from older rows. They do if the table has an older row, and
// none of the wanted rows was copied, which gives an old row a new id.
func (s *Snapshot) checkIDs(ctx context.Context, def *catalog.Definition) (separate, copied bool, err error) {
	rows, err := s.wanted(ctx, def)
	if err != nil {
		return false, false, err
	}
	k, err := lookKeys(ctx, s.conn, def)
	if at := cmp.Or(k.started, k.written); err == nil && at != "" {
		err = rows.query(ctx, fmt.Sprintf(copiedSQL, rows, pg.QuoteIdent(at)), &copied)
	}
	if err != nil || copied || s.opt.WrittenSince == "" {
		return false, copied, err
	}
	older := s.all(def).where("not " + s.inGap())
	nearby := older // the anchor usually is such a row, whereas the table may begin with many empty blocks
	nearby.blocks = rows.blocks
	err = rows.query(ctx, fmt.Sprintf("select exists (select from %s) or exists (select from %s)", nearby, older), &separate)
	return separate, false, err
}
