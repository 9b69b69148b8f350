package verify

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// Many applications delete each outbox row right after inserting it, and leave the event only in the WAL. The server's
// statistics reveal that. They decide how a result is reported, and never turn it into a proof.

// deletionsSQL sums the statistics of a table and its partitions. It needs no privilege and takes no lock.
const deletionsSQL = `
with recursive family (oid) as (select to_regclass($1)::oid union select inhrelid from pg_inherits join family on inhparent = oid)
select coalesce(sum(pg_stat_get_tuples_deleted(oid)), 0)::bigint, coalesce(sum(pg_stat_get_live_tuples(oid)), 0)::bigint from family`

// deletions are the statistics of one outbox table.
type deletions struct {
	table   slot.Table
	deleted int64 // rows that something other than walpost's cleanup has deleted
	live    int64
}

// usual says that most rows were deleted, rather than a few by hand.
func (d deletions) usual() bool { return d.deleted > d.live }

func readDeletions(ctx context.Context, conn *pgx.Conn, slotName string, tables []slot.Table) ([]deletions, error) {
	list, names := make([]deletions, len(tables)), make([]string, len(tables))
	for i, t := range tables {
		list[i].table, names[i] = t, t.String()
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
func DeletingTables(ctx context.Context, conn *pgx.Conn, slotName string, tables []slot.Table) ([]string, error) {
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

func (r *comparison) readDeletions(ctx context.Context) (err error) {
	if r.Since != "" { // only the rows that exist are of interest
		return nil
	}
	tables := make([]slot.Table, len(r.Tables))
	for i, def := range r.Tables {
		tables[i] = def.Table
	}
	if r.deletions, err = readDeletions(ctx, r.Conn, r.Slot, tables); err != nil {
		return pg.Describe(err)
	}
	return nil
}

// emptied says that the application leaves no row in the table. An empty window of it proves nothing.
func (d deletions) emptied() bool { return d.usual() && d.live == 0 }

// explainDeleting withdraws the findings that the application's deletes explain, and sets Report.Deleting instead.
func (r *comparison) explainDeleting(context.Context) error {
	report := &r.report
	rowless := report.Counts[Unknown] - r.foreigners
	switch {
	case rowless > 0:
		// A table can also have many old rows, from before the application began to delete.
		report.Deleting = tablesWhere(r.deletions, func(d deletions) bool { return d.usual() || d.deleted >= rowless && rowless > report.Events })
	case report.Events == 0 && len(r.ledger) == 0:
		report.Deleting = tablesWhere(r.deletions, deletions.emptied)
	case slices.ContainsFunc(report.Findings, func(f Finding) bool { return f.Why == WhyGone }):
		report.Deleting = tablesWhere(r.deletions, deletions.usual)
	}
	if report.Deleting == nil {
		return nil
	}
	report.Rowless = rowless
	report.Findings = slices.DeleteFunc(report.Findings, func(f Finding) bool {
		if f.Why == WhyGone {
			report.withdraw(Unproven, f.Deleted)
			report.Events -= f.Deleted
		}
		return f.Why == WhyGone || f.Kind == Unknown
	})
	report.withdraw(Unknown, rowless)
	report.Findings = append(report.Findings, r.foreign...) // records without an id, which no delete explains
	return nil
}

func (r *Report) withdraw(kind Kind, n int64) {
	if r.Counts[kind] <= n {
		delete(r.Counts, kind)
		return
	}
	r.Counts[kind] -= n
}
