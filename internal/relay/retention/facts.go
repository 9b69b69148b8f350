package retention

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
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
	marks      map[string]slot.ParsedMark // of the publishers, by slot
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
func (f *sweepFacts) publishersOf(ctx context.Context, def *slot.Definition) (list []checkpoint.Publisher, err error) {
	if time.Since(f.readAt) > publishersAge {
		f.publishers, err = checkpoint.ReadPublishers(ctx, f.conn, f.slot)
		if err != nil {
			return nil, err
		}
		f.readAt = time.Now()
		f.marks = make(map[string]slot.ParsedMark)
	}
	return f.publishers.Of(def.OID, def.Table.String()), nil
}

// markOf returns the mark of a relay that publishersOf has just returned.
func (f *sweepFacts) markOf(p *checkpoint.Publisher) slot.ParsedMark {
	mark, parsed := f.marks[p.Slot]
	if !parsed {
		mark = slot.ParseMark(p.Publication)
		f.marks[p.Slot] = mark
	}
	return mark
}
