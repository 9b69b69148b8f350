package relay

import (
	"cmp"
	"context"
	"math"
	"slices"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/outboxes"
	"github.com/walpost/walpost/slot/catalog"
)

// A successor is a table that has the name of a dropped or renamed one. Only the stream has that table's last events, and
// they precede the successor's rows. A backfill therefore publishes the other tables and leaves its gaps requested. It runs
// again when the stream reaches the successor, and looks in Kafka for what it has sent, as it does after a kill.

// postponement is the state of a backfill between those runs.
type postponement struct {
	tables    []string // the successors that are left out
	published uint64   // the events of the earlier runs
}

// successorsIn returns the tables of a gap that took the name of one of the known tables. now may be nil.
func successorsIn(g checkpoint.Gap, known []string, now *catalog.Published) (tables []catalog.PublishedTable) {
	if now == nil {
		return nil
	}
	if !backfill.Limited(g) { // its entries lack the tables that were dropped before it began
		known = slices.DeleteFunc(slices.Clone(known), func(e string) bool { return !slices.Contains(g.Entries, e) })
	}
	for _, t := range now.Tables {
		if _, own := stored.FindTable(g.Entries, t.OID); (own || !backfill.Limited(g)) && outboxes.IsReplacement(known, t) {
			tables = append(tables, t)
		}
	}
	return tables
}

// coversSeveral reports whether a gap concerns all tables, and there is more than one. now may be nil.
func coversSeveral(g checkpoint.Gap, now *catalog.Published) bool {
	return !backfill.Limited(g) && now != nil && len(now.Tables) > 1
}

// tablesToPostpone returns the successors that a backfill must leave out. The caller has taken the backfill's snapshot.
func (t *term) tablesToPostpone(ctx context.Context, gaps []checkpoint.Gap) (p postponement, err error) {
	var names []string
	now := t.publication.current()
	for _, g := range gaps {
		if value, again := t.postponed.LoadAndDelete(g.ID); again {
			earlier := value.(postponement)
			names = append(names, earlier.tables...)
			p.published = max(p.published, earlier.published)
			continue
		}
		if !g.Polled && !g.FromDump() && !stored.KindOf(g.Reason).WasPublished {
			names = append(names, g.Dropped...)
		}
		if g.To > t.streamedTo() && coversSeveral(g, now) {
			for _, table := range successorsIn(g, t.tables.Entries(), now) {
				names = append(names, table.String())
			}
		}
	}
	if len(names) == 0 {
		return p, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	err = t.monitor.LookBehind(ctx, math.MaxUint64) // the drop may be newer than the last check
	p.tables = t.successorsAhead(names)
	return p, cmp.Or(t.confirmer.PublicationError(), err)
}

// successorsAhead returns those successors of the dropped tables that the stream has yet to reach.
func (t *term) successorsAhead(dropped []string) (names []string) {
	now := t.publication.current()
	if now == nil || len(dropped) == 0 || uint64(t.streamedTo()) >= t.publication.changesEnd.Load() {
		return nil
	}
	for _, table := range now.Tables {
		if table.OID != t.nextTable.Load() && slices.Contains(dropped, table.String()) {
			names = append(names, table.String())
		}
	}
	return names
}

// postpone records that the gaps are backfilled except for these tables.
func (p *parts) postpone(gaps []checkpoint.Gap, rest postponement) {
	p.log.Info("the backfill of recreated tables follows the last events of their predecessors", zap.Strings("tables", rest.tables))
	for _, g := range gaps {
		p.postponed.Store(g.ID, rest)
	}
}

// isPostponed reports whether the gap's last backfill has left tables out, and whether the stream has reached none of them.
func (t *term) isPostponed(g checkpoint.Gap) (postponed, waits bool) {
	value, postponed := t.postponed.Load(g.ID)
	rest, _ := value.(postponement)
	return postponed, postponed && len(t.successorsAhead(rest.tables)) == len(rest.tables)
}
