package verify

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/retention"
)

// Of an event that was refused more than once, the newest decision counts.
const resolvedSQL = `
select event_id, state, coalesce(resolved_by, ''), coalesce(resolved_because, '') from (
  select distinct on (source_table, event_id) * from walpost.quarantine where slot = $1 and event_id <> '' order by source_table, event_id, id desc) q
 where `

// resolved is what was decided on an event in quarantine.
type resolved struct{ ID, State, By, Reason string }

// resolvedAndDeleted gives the decisions that where selects and whose events have no row, by their lines of the ledger.
// Only the lines count that are wanted.
func (r *comparison) resolvedAndDeleted(ctx context.Context, where string, wanted func(*balance) bool) (map[*balance][]resolved, error) {
	if !slices.ContainsFunc(r.ledger, wanted) {
		return nil, nil
	}
	var list []resolved
	rows, err := r.Conn.Query(ctx, resolvedSQL+where, r.Slot)
	if err == nil {
		list, err = pgx.CollectRows(rows, pgx.RowToStructByPos[resolved])
	}
	if noTable(err) || err == nil && len(list) == 0 {
		return nil, nil
	}
	if err != nil {
		return nil, pg.Describe(err)
	}
	ids := make([]string, len(list))
	for i := range list {
		ids[i] = list[i].ID
	}
	there, err := r.InTables(ctx, ids)
	if err != nil {
		return nil, err
	}
	gone := make(map[*balance][]resolved)
	for _, d := range list {
		if b := r.slices[hour(retention.SliceOf([]byte(d.ID)))]; b != nil && wanted(b) && !there[d.ID] {
			gone[b] = append(gone[b], d)
		}
	}
	return gone, nil
}

// nameDecided names events that an operator has had published from quarantine, and whose rows cleanup has deleted. Without
// the row, nothing tells a replacement from a discard that was taken back.
func (r *comparison) nameDecided(ctx context.Context) error {
	gone, err := r.resolvedAndDeleted(ctx, `state = 'published' and resolved_by is not null and not is_row`, func(b *balance) bool { return b.part && b.whole })
	for _, b := range r.ledger {
		for _, d := range gone[b] {
			r.report.settle("decided", d.By, d.Reason)
		}
	}
	return err
}

// explainDiscarded is for events that an operator has discarded, or that wait in quarantine, as after a discard was taken back. No topic
// has them, and the ledger counts their rows if cleanup has deleted them. Another program may have, so they count only where they
// explain a line of the ledger.
func (r *comparison) explainDiscarded(ctx context.Context) error {
	gone, err := r.resolvedAndDeleted(ctx, `state <> 'published'`, (*balance).short)
	if err != nil {
		return err
	}
	waits := func(d resolved) bool { return d.State != string(checkpoint.StateDiscarded) }
	for b, of := range gone {
		if !b.explainedBy(of) {
			if of = slices.DeleteFunc(of, waits); !b.explainedBy(of) {
				continue
			}
		}
		for _, d := range of {
			if waits(d) {
				r.report.settle("quarantined", "", "")
			} else {
				r.report.settle("discarded", d.By, d.Reason)
			}
		}
	}
	return nil
}

// explainedBy counts the events as found, if the line is even with them.
func (b *balance) explainedBy(events []resolved) bool {
	found := b.found
	for _, d := range events {
		count(&b.found, &entry{id: retention.Hash([]byte(d.ID))})
	}
	if b.even() || b.evenWith(&b.copies) {
		return true
	}
	b.found = found
	return false
}
