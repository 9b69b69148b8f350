package recovercmd

import (
	"context"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// warnOfOrder names the tables whose backfill can swap the events of one transaction, because the server has taken
// over from another. A table that cannot be looked up is skipped.
func (r *recovering) warnOfOrder(ctx context.Context) {
	if r.Config.Postgres.SnapshotOrder != "" {
		return
	}
	var names []string
	defs, _ := catalog.FindTables(ctx, r.Conn, r.tables)
	for _, t := range r.tables {
		if defs[t] == nil {
			continue
		}
		if replayed, _ := tablescan.OrderIsReplayed(ctx, r.Conn, defs[t]); replayed {
			names = append(names, t.String())
		}
	}
	if len(names) > 0 {
		r.Warn("the backfill can swap the events of one transaction: this server was promoted or restored, and no sequence column orders the rows of "+words.FirstNames(names),
			problem.Do("if a column or an expression gives the order, set postgres.snapshot_order to it and restart the relay first").
				Then(`For later backfills, add a sequence column once the gap is closed: see "Order of rows read from the table" in docs/configuration.md`))
	}
}
