package relay

import (
	"cmp"
	"context"
	"math"
	"slices"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
)

// A successor is a table that has the name of a dropped one. Only the stream has the dropped table's last events, and they
// precede the successor's rows. A backfill therefore publishes the other tables and leaves its gaps requested. It runs
// again when the stream reaches the successor, and finds in Kafka what it has sent, as it does after a kill.

// tablesToPostpone returns the successors that a backfill must leave out. The caller has taken the backfill's snapshot.
func (t *term) tablesToPostpone(ctx context.Context, gaps []checkpoint.Gap) ([]string, error) {
	var dropped []string
	for _, g := range gaps {
		if rest, again := t.postponed.LoadAndDelete(g.ID); again {
			dropped = append(dropped, rest.([]string)...)
		} else if !g.Polled && !g.FromDump() && !stored.KindOf(g.Reason).WasPublished {
			dropped = append(dropped, g.Dropped...)
		}
	}
	if len(dropped) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	err := t.monitor.LookBehind(ctx, math.MaxUint64) // the drop may be newer than the last check
	return t.successorsAhead(dropped), cmp.Or(t.confirmer.publicationError(), err)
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
func (p *parts) postpone(gaps []checkpoint.Gap, tables []string) {
	p.log.Info("the backfill of recreated tables follows the last events of the dropped ones", zap.Strings("tables", tables))
	for _, g := range gaps {
		p.postponed.Store(g.ID, tables)
	}
}

// isPostponed reports whether the gap's last backfill has left tables out, and whether the stream has reached none of them.
func (t *term) isPostponed(g checkpoint.Gap) (postponed, waits bool) {
	value, postponed := t.postponed.Load(g.ID)
	tables, _ := value.([]string)
	return postponed, postponed && len(t.successorsAhead(tables)) == len(tables)
}
