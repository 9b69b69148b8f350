package verify

import (
	"context"
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/retention"
)

// rowlessEvent is an event in the quarantine whose row has been deleted.
type rowlessEvent struct {
	resolution
	id, table, code string
	committed       time.Time
	onceDiscarded   bool // a discard was taken back, so cleanup may have deleted the row
}

func (e rowlessEvent) hash() uint64 { return retention.Hash([]byte(e.id)) }

// deletedByOthers reports whether another program deleted the row while the quarantine kept only a reference to it.
func (e rowlessEvent) deletedByOthers() bool { return e.code == checkpoint.RowMissing }

// examineRowless accounts for the quarantine's events that the join could not see, because they have no row.
func examineRowless(ctx context.Context, g *gatherer, t *tally) error {
	if g.opt.Since != "" && len(t.ledger.lines) == 0 { // Since selects only rows that exist
		return nil
	}
	unpublished, err := g.rowless(ctx, &t.ledger, `state <> 'published'`)
	if err != nil {
		return err
	}
	isDue := func(e rowlessEvent) bool {
		selected := g.opt.Since == "" && g.inv.window.contains(e.committed) && slices.Contains(g.opt.Translator.Tables(), e.table)
		ofAnotherDatabase := e.discarded() && e.by == "" // only "init --copy" discards without an operator
		return selected && !ofAnotherDatabase
	}
	for line, events := range unpublished {
		settleUnpublished(t, events, line.reconcile(events), isDue)
	}
	released, err := g.rowless(ctx, &t.ledger, `state = 'published' and resolved_by is not null and not is_row`)
	for _, line := range t.ledger.lines {
		if line.provable() {
			settleReleased(t, line, released[line])
		}
	}
	return err
}

// newestDecisionsSQL selects the newest entry of each event, since an event can be refused more than once.
const newestDecisionsSQL = `
select event_id, state, coalesce(resolved_by, ''), coalesce(resolved_because, ''), coalesce(committed_at, noted_at), source_table, reason,
       headers @> '[{"name": "` + checkpoint.LateHeader + `"}]' from (
  select distinct on (source_table, event_id) * from walpost.quarantine where slot = $1 and event_id <> '' order by source_table, event_id, id desc) q
 where `

// rowless returns the events that where selects and that have no row, by their line of the ledger, which may be nil.
func (g *gatherer) rowless(ctx context.Context, l *ledger, where string) (map[*ledgerLine][]rowlessEvent, error) {
	var events []rowlessEvent
	var ids []string
	var e rowlessEvent
	rows, _ := g.opt.Conn.Query(ctx, newestDecisionsSQL+where, g.opt.Slot)
	err := eachOptionalRow(rows, []any{&e.id, &e.state, &e.by, &e.reason, &e.committed, &e.table, &e.code, &e.onceDiscarded}, func() {
		if !g.quarantine.hasRow(e.id) {
			events = append(events, e)
			ids = append(ids, e.id)
		}
	})
	if err != nil || len(events) == 0 {
		return nil, err
	}
	hasRow, err := g.opt.InTables(ctx, ids)
	if err != nil {
		return nil, err
	}
	byLine := make(map[*ledgerLine][]rowlessEvent)
	for _, e := range events {
		if !hasRow[e.id] {
			line := l.byHour[hourOf(retention.SliceOf([]byte(e.id)))]
			byLine[line] = append(byLine[line], e)
		}
	}
	return byLine, nil
}

// settleUnpublished reports discarded and waiting events, which no topic has. The ledger counts those whose rows cleanup
// deleted. The others are known only to the quarantine, so they are counted here.
func settleUnpublished(t *tally, events []rowlessEvent, inLedger, isDue func(rowlessEvent) bool) {
	for _, e := range events {
		if !inLedger(e) {
			if !isDue(e) {
				continue
			}
			t.countEvent(e.hash())
		}
		if e.discarded() {
			t.settle("discarded", e.by, e.reason)
		} else {
			t.settle("quarantined", "", "")
		}
	}
}

// settleReleased reports events that an operator had published. They count as "decided", because without the row a
// replacement looks like a discard that was taken back. Rows that others deleted are added to the line, if that balances it.
func settleReleased(t *tally, line *ledgerLine, events []rowlessEvent) {
	for _, e := range events {
		t.settle("decided", e.by, e.reason)
	}
	if line.deleted.plus(checksumOf(events, rowlessEvent.deletedByOthers)) == line.found {
		line.deleted = line.found
	}
}

// reconcile looks for a subset of unpublished events that balances the line, counts it as found, and returns it. l may be nil.
func (l *ledgerLine) reconcile(events []rowlessEvent) func(rowlessEvent) bool {
	none := func(rowlessEvent) bool { return false }
	if l == nil || !l.unbalanced() {
		return none
	}
	for _, subset := range []func(rowlessEvent) bool{
		func(rowlessEvent) bool { return true },
		rowlessEvent.discarded,
		func(e rowlessEvent) bool { return e.onceDiscarded || e.discarded() && !e.deletedByOthers() },
		func(e rowlessEvent) bool { return e.discarded() && !e.deletedByOthers() },
	} {
		found := l.found.plus(checksumOf(events, subset))
		if found == l.deleted || found.plus(l.duplicates) == l.deleted {
			l.found = found
			return subset
		}
	}
	return none
}

func checksumOf(events []rowlessEvent, include func(rowlessEvent) bool) (c checksum) {
	for _, e := range events {
		if include(e) {
			c.add(e.hash())
		}
	}
	return c
}
