package backfill

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/slot/catalog"
)

// Evidence is what is known about rows deleted since the gaps began. The only proof that none was is the server's
// delete counter, if it is valid and unchanged, on PostgreSQL 15 or later. walpost's cleanup of published rows is
// subtracted. A crash, failover, restore, major upgrade or statistics reset invalidates the counter.
//
// Without that proof or a sign of a deletion, the gaps are unproven. The operator's declaration then replaces the counter.
type Evidence struct {
	Tables  []Table
	Counter Counter
	// WasPublished says that Kafka lost the events, so rows deleted before the gaps are missing too.
	WasPublished bool
	// FromDump says that the tables are copies, which do not show whether their originals were truncated.
	FromDump bool
	// Declared is the setting retention.only_walpost_deletes.
	Declared bool
}

// Table is the evidence of one table.
type Table struct {
	// Anchored says that the rows published before the gaps are still there.
	Anchored bool
	// NeverTruncated says that the counter has seen every removal.
	NeverTruncated bool

	def *catalog.Definition
}

// Counter is what the server's statistics say of the time since the gaps began.
type Counter struct {
	Enabled bool  // track_counts is on
	Valid   bool  // it was not reset since any of the gaps began
	Deleted int64 // since then, if it is valid
	// EverDeleted says that others delete rows at all, or may have before an earlier reset. With
	// Evidence.WasPublished, cleanup counts too.
	EverDeleted bool
	// Counted says that such a deletion was counted, and is not merely possible.
	Counted bool
	// BusyPID is a session in a long transaction, whose earlier deletions may not be counted yet.
	BusyPID string
	// Delayed says that the server is PostgreSQL 14, whose statistics arrive late and can be dropped.
	Delayed bool
}

// Judge returns a verdict with the proof that no row is missing, or else the doubt.
func (e Evidence) Judge() Verdict {
	c := e.Counter
	var why string // the counter proves nothing
	switch {
	case e.truncated():
		return Verdict{Doubt: ask("the table may have been truncated, so events may be missing")}
	case !c.Enabled:
		why = "track_counts is off for the server, this database or a role, or the server refuses to show its statistics"
	case c.Valid && c.Deleted > 0:
		return e.doubtDeletion(fmt.Sprintf("%d rows were deleted since the gap began", c.Deleted))
	case e.WasPublished && c.Counted:
		return Verdict{Doubt: ask("rows were deleted after they were published: their events may be missing")}
	case e.WasPublished && c.EverDeleted:
		why = counterReset

	case c.Valid && !c.Delayed && c.BusyPID == "":
		return Verdict{Outcome: checkpoint.Proven, Proof: "PostgreSQL has counted no deleted row since the gap began"}

	case c.Delayed && c.Valid:
		why = "PostgreSQL 14 does not count deleted rows reliably"
	case !c.Valid:
		why = counterReset
	case !e.Declared || c.Counted:
		return e.unproven(checkpoint.AwaitsTransaction, "the session with PID "+c.BusyPID+" is in a long transaction and has not reported its deletions yet")
	}
	switch {
	case c.Counted:
		return e.doubtDeletion(why + ", and rows were deleted from the outbox before")
	case e.Declared && (!e.FromDump || e.anchored() && !e.WasPublished):
		return Verdict{Outcome: checkpoint.Declared, Proof: checkpoint.OnDeclaration}
	}
	return e.unproven(checkpoint.Unproven, why)
}

func (e Evidence) unproven(outcome checkpoint.BackfillOutcome, why string) Verdict {
	return Verdict{Outcome: outcome, Doubt: &problem.Error{Text: why, Fix: gaphint.ForUnproven(outcome, e.FromDump)}}
}

const counterReset = "PostgreSQL's count of deleted rows was interrupted, as by a crash, a failover, a restore, an upgrade or a dropped table"

// doubtDeletion is the verdict after a counted deletion.
func (e Evidence) doubtDeletion(what string) Verdict {
	if e.Declared {
		return Verdict{Outcome: checkpoint.DeclarationVoid, Doubt: ask("%s, which voids retention.only_walpost_deletes: events may be missing", what)}
	}
	return Verdict{Doubt: ask("%s: events may be missing", what)}
}

// truncated reports whether a table may have lost rows that the counter does not show.
func (e Evidence) truncated() bool {
	return slices.ContainsFunc(e.Tables, func(t Table) bool { return !t.Anchored && !t.NeverTruncated })
}

func (e Evidence) anchored() bool {
	return len(e.Tables) > 0 && !slices.ContainsFunc(e.Tables, func(t Table) bool { return !t.Anchored })
}

// ask is a doubt that only an operator can resolve.
func ask(format string, args ...any) *problem.Error {
	return &problem.Error{Text: fmt.Sprintf(format, args...), Fix: compareHint}
}

// compareHint, like all remedies, never has --give-up in its first step.
var compareHint = problem.Do("compare Kafka with the application's data").Or("then close the gap with %q", walpost.GiveUp)

// count is a reading of the server's statistics.
type count struct {
	checkpoint.Deletions
	busyPID string // a session whose transaction was already open at the first reading
}

// counterOf compares the count with the one that each of the plan's gaps began with.
func (now count) counterOf(p Plan) Counter {
	cleaned := p.WasPublished() && now.Cleaned > 0
	c := Counter{Enabled: now.In != "", Valid: true, BusyPID: now.busyPID, Delayed: now.Delayed && (now.OutsideDefault || !p.followsAttachment())}
	for _, gap := range p.Gaps {
		deleted, valid := gap.DeletedSince(now.Deletions)
		counted := cleaned || now.ByOthers || now.Rows > 0 || gap.Deleted != nil && *gap.Deleted > 0
		if own, known := now.deletedFromTables(gap); known {
			deleted = own
			valid = true
			counted = own > 0
		}
		c.Valid = c.Valid && valid && !gap.FromDump() // the count is of other tables, even on a server from the same disk image
		c.Deleted = max(c.Deleted, deleted)
		c.Counted = c.Counted || counted
		c.EverDeleted = c.EverDeleted || counted || gap.Deletes
	}
	return c
}

// followsAttachment reports whether the plan is PostgreSQL 14's automatic backfill of attached partitions. Its proof accepts
// that version's counter, or else routine work on partitions would always end in a question. It does not where the
// application deletes rows, because an idle session can withhold its latest deletions for as long as it lasts.
func (p Plan) followsAttachment() bool { return checkpoint.PartitionsOf(p.Gaps) != nil && !p.manual() }

// deletedFromTables counts the deletions in a gap that is limited to some tables. A gap stores only the sum over all
// tables, so that is known if its own are new, or if others have never deleted from them.
func (now count) deletedFromTables(gap checkpoint.Gap) (rows int64, known bool) {
	if !isLimited(gap) || now.ByTable == nil || len(gap.Dropped) > 0 || !stored.StatsPeriod(now.In).Continues(stored.StatsPeriod(gap.CountedIn)) {
		return 0, false
	}
	for _, oid := range oidsOfGaps(gap) {
		switch table := now.ByTable[oid]; {
		case gap.NewTables:
			rows += table.Rows + table.Cleaned // what cleanup deleted under this name was in an earlier table
		case table.Rows != 0:
			return 0, false
		}
	}
	return rows, true
}

// isLimited reports whether a gap concerns only the tables that it lists, and their OIDs are valid.
func isLimited(gap checkpoint.Gap) bool { return Limited(gap) && !gap.FromDump() }

// awaitCount waits until the server has counted what other sessions and walpost's cleanup have deleted.
func (c *Conclusion) awaitCount(ctx context.Context) (now count, err error) {
	for now = c.first; !c.isFinal(now) && c.opt.Now().Sub(c.firstAt) <= checkpoint.CountedWithin; {
		if err := retry.Wait(ctx, 500*time.Millisecond); err != nil {
			return now, err
		}
		if now.Deletions, err = c.readDeletions(ctx); err != nil {
			return now, err
		}
		now.busyPID = now.StillBusy(c.first.Busy)
	}
	return now, nil
}

// isFinal reports whether late reports of deletions cannot change a verdict.
func (c *Conclusion) isFinal(now count) bool {
	return !now.Lately && (now.All || !slices.ContainsFunc(c.parts, func(part *Job) bool {
		n := now.counterOf(part.Plan)
		return n.Enabled && n.Deleted <= 0 && (n.Valid || c.declared && !n.Counted)
	}))
}

func (c *Conclusion) readDeletions(ctx context.Context) (checkpoint.Deletions, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return c.opt.Store.Deleted(ctx, c.tables)
}

// oidsOfGaps returns the tables of those gaps that are limited to some, or their partitions.
func oidsOfGaps(gaps ...checkpoint.Gap) (list []uint32) {
	for _, gap := range gaps {
		if partition := gap.Partition(); partition != 0 {
			list = append(list, partition)
			continue
		}
		for _, entry := range gap.Entries {
			if table, err := stored.ParseTable(entry); err == nil && isLimited(gap) {
				list = append(list, table.OID)
			}
		}
	}
	return list
}
