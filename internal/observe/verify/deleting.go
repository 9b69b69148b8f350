package verify

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// Many applications delete each outbox row right after inserting it, and leave the event only in the WAL. The server's
// statistics reveal that. They decide how a result is reported, and never turn it into a proof.

// deletionsSQL sums the statistics of a table and its partitions. It needs no privilege and takes no lock.
const deletionsSQL = `
with recursive family (oid) as (select to_regclass($1)::oid union select inhrelid from pg_inherits join family on inhparent = oid)
select coalesce(sum(pg_stat_get_tuples_deleted(oid)), 0)::bigint, coalesce(sum(pg_stat_get_live_tuples(oid)), 0)::bigint from family`

// deletions are the statistics of one outbox table.
type deletions struct {
	table   catalog.Table
	deleted int64 // rows that something other than walpost's cleanup has deleted
	live    int64
}

// usual reports whether most rows were deleted, rather than a few by hand.
func (d deletions) usual() bool { return d.deleted > d.live }

func readDeletions(ctx context.Context, conn *pgx.Conn, slotName string, tables []catalog.Table) ([]deletions, error) {
	list, names := make([]deletions, len(tables)), catalog.TableNames(tables)
	for i, t := range tables {
		list[i].table = t
		if err := pg.InquireRow(ctx, conn, deletionsSQL, pg.QuoteQualified(t.Schema, t.Name)).Scan(&list[i].deleted, &list[i].live); err != nil {
			return nil, err
		}
	}
	// The ledger is read last, so it includes every cleanup that the statistics include.
	ledger, err := checkpoint.CleanedOf(ctx, conn, slotName, names, time.Time{}, time.Time{})
	if err != nil && !pg.IsMissingTable(err) {
		return nil, err
	}
	for _, line := range ledger {
		for i := range list {
			if line.Table == names[i] || !slices.Contains(names, line.Table) { // or the table's former name
				list[i].deleted -= line.Counted
			}
		}
	}
	return list, nil
}

// DeletingTables names those of the outbox tables whose rows the application usually deletes.
func DeletingTables(ctx context.Context, conn *pgx.Conn, slotName string, tables []catalog.Table) ([]string, error) {
	list, err := readDeletions(ctx, conn, slotName, tables)
	return tablesWhere(list, deletions.usual), err
}

func tablesWhere(list []deletions, match func(deletions) bool) (names []string) {
	for _, d := range list {
		if match(d) {
			names = append(names, d.table.String())
		}
	}
	return names
}

// emptied reports whether the application leaves no row in the table. An empty window of it proves nothing.
func (d deletions) emptied() bool { return d.usual() && d.live == 0 }

// explainDeleting withdraws the findings that the application's deletes explain, and sets Report.Deleting instead.
func explainDeleting(t *tally, stats []deletions, foreign sample) {
	rowless := t.Counts[Unknown] - foreign.count
	switch {
	case rowless > 0:
		// A table can also have many old rows, from before the application began to delete.
		t.Deleting = tablesWhere(stats, func(d deletions) bool { return d.usual() || d.deleted >= rowless && rowless > t.Events })
	case t.Events == 0 && len(t.ledger.lines) == 0:
		t.Deleting = tablesWhere(stats, deletions.emptied)
	case slices.ContainsFunc(t.Findings, func(f Finding) bool { return f.Why == WhyGone }):
		t.Deleting = tablesWhere(stats, deletions.usual)
	}
	if t.Deleting == nil {
		return
	}
	t.Rowless = rowless
	t.Findings = slices.DeleteFunc(t.Findings, func(f Finding) bool {
		if f.Why == WhyGone {
			t.count(Unproven, -f.Deleted)
			t.Events -= f.Deleted
		}
		return f.Why == WhyGone || f.Kind == Unknown
	})
	t.count(Unknown, -rowless)
	t.Findings = append(t.Findings, foreign.first...) // records without an id, which no delete explains
}
