package verify

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/retention"
)

// Of an event that was refused more than once, the newest decision counts.
const resolvedSQL = `
select event_id, state, coalesce(resolved_by, ''), coalesce(resolved_because, ''), coalesce(committed_at, noted_at), source_table, reason,
       headers @> '[{"name": "` + checkpoint.LateHeader + `"}]' from (
  select distinct on (source_table, event_id) * from walpost.quarantine where slot = $1 and event_id <> '' order by source_table, event_id, id desc) q
 where `

// resolved is what was decided on an event in quarantine.
type resolved struct {
	ID, State, By, Reason string
	Committed             time.Time
	Table, Code           string
	TakenBack             bool // it was discarded before, so cleanup may have deleted its row
}

func (d resolved) waits() bool { return d.State != string(checkpoint.StateDiscarded) }

// resolvedAndDeleted gives the decisions that where selects and whose events have no row, by their lines of the ledger.
// The line is nil where there is none.
func (r *comparison) resolvedAndDeleted(ctx context.Context, where string) (map[*balance][]resolved, error) {
	if r.Since != "" && len(r.ledger) == 0 { // only rows are asked for
		return nil, nil
	}
	var list []resolved
	var d resolved
	rows, _ := r.Conn.Query(ctx, resolvedSQL+where, r.Slot)
	_, err := pgx.ForEachRow(rows, []any{&d.ID, &d.State, &d.By, &d.Reason, &d.Committed, &d.Table, &d.Code, &d.TakenBack}, func() error {
		if !r.quarantine.hasRow(d.ID) {
			list = append(list, d)
		}
		return nil
	})
	if pg.IsMissingTable(err) || err == nil && len(list) == 0 {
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
		if b := r.slices[hour(retention.SliceOf([]byte(d.ID)))]; !there[d.ID] {
			gone[b] = append(gone[b], d)
		}
	}
	return gone, nil
}

// nameDecided names events that an operator has had published from quarantine, and whose rows cleanup has deleted. Without
// the row, nothing tells a replacement from a discard that was taken back. It also adds events to their line of the ledger, in
// memory, whose rows another program has deleted while they were kept by reference.
func (r *comparison) nameDecided(ctx context.Context) error {
	gone, err := r.resolvedAndDeleted(ctx, `state = 'published' and resolved_by is not null and not is_row`)
	for _, b := range r.ledger {
		if !b.part || !b.whole {
			continue
		}
		counted := *b // if cleanup had deleted the rows that were missing in quarantine
		for _, d := range gone[b] {
			r.report.settle("decided", d.By, d.Reason)
			if d.Code == checkpoint.RowMissing {
				count(&counted.line, &entry{id: retention.Hash([]byte(d.ID))})
			}
		}
		if counted.even() {
			b.line = counted.line
		}
	}
	return err
}

// explainDiscarded is for events without a row that an operator has discarded, or that wait in quarantine. No topic has them.
// The ledger counts them if cleanup has deleted their rows. If another program has, only the quarantine tells of them.
func (r *comparison) explainDiscarded(ctx context.Context) error {
	gone, err := r.resolvedAndDeleted(ctx, `state <> 'published'`)
	if err != nil {
		return err
	}
	for b, events := range gone {
		inLedger := b.reconcile(events)
		for _, d := range events {
			if !inLedger(d) {
				// A discard without an operator is of "init --copy": the event belongs to another database.
				if r.Since != "" || !r.within(d.Committed) || !slices.Contains(r.Translator.Tables(), d.Table) || !d.waits() && d.By == "" {
					continue
				}
				r.report.Events++
				r.report.Fingerprint += retention.Hash([]byte(d.ID))
			}
			if d.waits() {
				r.report.settle("quarantined", "", "")
			} else {
				r.report.settle("discarded", d.By, d.Reason)
			}
		}
	}
	return nil
}

// reconcile counts those of the events as found that make a line of the ledger even, and tells which they are. b may be nil.
func (b *balance) reconcile(events []resolved) func(resolved) bool {
	for _, has := range []func(resolved) bool{
		func(resolved) bool { return true },
		func(d resolved) bool { return !d.waits() },
		func(d resolved) bool { return d.TakenBack || !d.waits() && d.Code != checkpoint.RowMissing },
		func(d resolved) bool { return !d.waits() && d.Code != checkpoint.RowMissing },
	} {
		if b != nil && b.short() && b.explainedBy(slices.DeleteFunc(slices.Clone(events), func(d resolved) bool { return !has(d) })) {
			return has
		}
	}
	return func(resolved) bool { return false }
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
