package verify

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/retention"
)

// Of an event that was refused more than once, the newest decision counts.
const discardedSQL = `
select event_id, coalesce(resolved_by, ''), coalesce(resolved_because, '') from (
  select distinct on (source_table, event_id) * from walpost.quarantine where slot = $1 and event_id <> '' order by source_table, event_id, id desc) q
 where state = 'discarded'`

// explainDiscarded is for events that an operator has discarded: no topic has them, and the ledger counts their rows if
// cleanup has deleted them. Another program may have, so they count only where they explain a line of the ledger.
func (r *comparison) explainDiscarded(ctx context.Context) error {
	if !slices.ContainsFunc(r.ledger, (*balance).short) {
		return nil
	}
	type discard struct{ ID, By, Reason string }
	var list []discard
	rows, err := r.Conn.Query(ctx, discardedSQL, r.Slot)
	if err == nil {
		list, err = pgx.CollectRows(rows, pgx.RowToStructByPos[discard])
	}
	if noTable(err) || err == nil && len(list) == 0 {
		return nil
	}
	if err != nil {
		return pg.Describe(err)
	}
	ids := make([]string, len(list))
	for i := range list {
		ids[i] = list[i].ID
	}
	there, err := r.InTables(ctx, ids)
	if err != nil {
		return err
	}
	gone := make(map[*balance][]discard)
	for _, d := range list {
		if b := r.slices[hour(retention.SliceOf([]byte(d.ID)))]; b != nil && b.short() && !there[d.ID] {
			gone[b] = append(gone[b], d)
		}
	}
	for b, of := range gone {
		found := b.found
		for _, d := range of {
			count(&b.found, &entry{id: retention.Hash([]byte(d.ID))})
		}
		if !b.even() && !b.evenWith(&b.copies) {
			b.found = found
			continue
		}
		for _, d := range of {
			r.report.settle("discarded", d.By, d.Reason)
		}
	}
	return nil
}
