package retention

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// publishersAge is how long the tables of a sweep share one reading of the checkpoints. An older reading only keeps
// more rows, but it lacks a relay that has just been installed.
const publishersAge = 10 * time.Second

// sweepFacts has what the tables of one sweep share, because reading it takes time in proportion to their number.
// Nothing is read before a table needs it.
type sweepFacts struct {
	conn   *pgx.Conn
	slot   string
	tables []Table

	ownersChecked, allPlain bool

	publishers checkpoint.Publishers
	readAt     time.Time
	marks      map[string]*markFacts // of the publishers, by slot
}

// markFacts is a relay's mark, with the tables whose publication was still as in that mark after it was read.
type markFacts struct {
	mark      catalog.ParsedMark
	unchanged map[uint32]bool // by OID; any other table needs a check of its own
}

// areAllPlain reports whether one owner check of several tables has passed. Otherwise each needs its own, so that one
// table's trouble does not stop the others.
func (f *sweepFacts) areAllPlain(ctx context.Context) bool {
	if !f.ownersChecked {
		var names []string
		for i := range f.tables {
			if t := &f.tables[i]; t.Refused == nil {
				names = append(names, pg.QuoteQualified(t.Def.Schema, t.Def.Name))
			}
		}
		f.allPlain = len(names) > 1 && pg.CheckDeletions(ctx, f.conn, names) == nil
		f.ownersChecked = true
	}
	return f.allPlain
}

// publishersOf returns the relays of a table.
func (f *sweepFacts) publishersOf(ctx context.Context, def *catalog.Definition) (list []checkpoint.Publisher, err error) {
	if time.Since(f.readAt) > publishersAge {
		f.publishers, err = checkpoint.ReadPublishers(ctx, f.conn, f.slot)
		if err != nil {
			return nil, err
		}
		f.readAt = time.Now()
		f.marks = make(map[string]*markFacts)
	}
	return f.publishers.Of(def.OID, def.String()), nil
}

// markOf returns the mark of a relay that publishersOf has just returned. It checks the publication for all tables
// together, except for partitioned ones, whose check must follow the listing of their partitions.
func (f *sweepFacts) markOf(ctx context.Context, p *checkpoint.Publisher) *markFacts {
	if known := f.marks[p.Slot]; known != nil {
		return known
	}
	m := &markFacts{mark: catalog.ParseMark(p.Publication)}
	f.marks[p.Slot] = m
	var names []catalog.Table
	oids := make(map[uint32]bool)
	for i := range f.tables {
		if t := &f.tables[i]; t.Refused == nil && !t.Def.Partitioned && !m.mark.Lacks(t.Def.OID) {
			names = append(names, t.Def.Table)
			oids[t.Def.OID] = true
		}
	}
	if len(names) > 1 && catalog.CheckUnchanged(ctx, f.conn, m.mark, names) == nil {
		m.unchanged = oids
	}
	return m
}
