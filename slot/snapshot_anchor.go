package slot

import (
	"context"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Anchor is what a table still has from before WrittenSince.
type Anchor struct {
	// Older says that the table has rows of older transactions, so its transaction ids are meaningful.
	Older bool
	// Kept says that the rows published last are still there. An outbox is cleaned from its old end,
	// so nothing newer was deleted then.
	Kept bool
	// NeverTruncated says that no TRUNCATE has bypassed the server's delete counter. It is always true of a
	// partitioned table, whose partitions the caller has to check.
	NeverTruncated bool
}

// subtransactions is how far after a transaction's id the rows of its savepoints are looked for.
const subtransactions = 64

// Anchor checks a table for rows from before WrittenSince. recent names the transaction published last
// from each table, as "xid schema.table". For a table that it does not name, any older row counts.
func (s *Snapshot) Anchor(ctx context.Context, def *Definition, recent []string) (Anchor, error) {
	a := Anchor{NeverTruncated: true}
	var err error
	if !def.Partitioned {
		err = s.conn.QueryRow(ctx, wholeSQL, int64(def.OID)).Scan(&a.NeverTruncated)
	}
	if err == nil && s.opt.WrittenSince != "" {
		if a.Older, err = s.hasOlder(ctx, def); err == nil {
			a.Kept, err = s.hasRecent(ctx, def, recent, a.Older)
		}
	}
	if err != nil {
		return a, describe("check for rows from before the gap in "+def.String(), err)
	}
	return a, nil
}

func (s *Snapshot) hasOlder(ctx context.Context, def *Definition) (older bool, err error) {
	if err := s.conn.QueryRow(ctx, "select exists (select from "+def.from()+olderSQL, s.opt.WrittenSince).Scan(&older); err != nil || !older {
		return false, err
	}
	copied, err := s.copied(ctx, def)
	return !copied, err
}

func (s *Snapshot) hasRecent(ctx context.Context, def *Definition, recent []string, older bool) (there bool, err error) {
	xid, found := stored.LastTransaction(recent, def.String())
	if !found {
		return older, nil
	}
	within := 0 // without older rows, a later id may be that of a row in the gap
	if older {
		within = subtransactions
	}
	err = s.conn.QueryRow(ctx, "select exists (select from "+def.from()+" where (select "+pg.RowAge("$1::text::xid")+") - "+pg.RowAge("xmin")+" between 0 and $2::int)", xid, within).Scan(&there)
	return there, err
}
