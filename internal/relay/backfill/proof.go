package backfill

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/slot"
)

// Evidence is what is known about rows deleted since the gaps began. There are two proofs that none was:
//
//   - The server's delete counter is valid and unchanged, on PostgreSQL 15 or later. walpost's cleanup of
//     published rows is subtracted.
//   - The rows published before the gaps are still in the table, and nobody else has ever deleted rows.
//     An outbox is cleaned from its old end, and walpost's cleanup spares the rows published last.
//
// Only the counter shows that nobody else deletes rows, so a crash, failover, restore or statistics reset
// defeats both proofs. The second one outlasts a major upgrade, and a session in a long transaction. It
// misses a first-ever deletion at such a time that takes newer rows and leaves the older ones.
type Evidence struct {
	Tables  []Table
	Counter Counter
	// WasPublished says that Kafka lost the events, so rows deleted before the gaps are missing too.
	WasPublished bool
}

// Table is the evidence of one table.
type Table struct {
	// Anchored says that the rows published before the gaps are still there.
	Anchored bool
	// NeverTruncated says that the counter has seen every removal.
	NeverTruncated bool

	def *slot.Definition
}

// Counter is what the server's statistics say of the time since the gaps began.
type Counter struct {
	Enabled bool  // track_counts is on
	Valid   bool  // it was not reset since any of the gaps began
	Deleted int64 // since then, if it is valid
	// Upgraded says that one of the gaps comes from pg_upgrade or a dump, which explains a reset.
	Upgraded bool
	// EverDeleted says that others delete rows at all, or may have before an earlier reset. With
	// Evidence.WasPublished, cleanup counts too.
	EverDeleted bool
	// BusyPID is a session in a long transaction, whose earlier deletions may not be counted yet.
	BusyPID string
	// Delayed says that the server is PostgreSQL 14, whose statistics arrive late and can be dropped.
	Delayed bool
	// Late says that another session is connected to such a server, and may hold back deletions indefinitely.
	Late bool
}

// Judge returns the proof that no row is missing, or else the doubt.
func (e Evidence) Judge() (proof string, doubt *problem.Error) {
	c := e.Counter
	switch {
	case e.truncated():
		return "", ask("what was deleted from it may be missing")
	case !c.Enabled:
		return "", ask("the server does not count deleted rows, because track_counts is off for it, for this database or for a role, or it refuses to show its statistics: some may be missing")
	case c.Valid && c.Deleted > 0:
		return "", ask("%d rows were deleted since the gap began, and may be missing", c.Deleted)
	case e.WasPublished && c.EverDeleted:
		return "", ask("rows were deleted after they were published, or the server's count of deleted rows was reset since: their events may be missing")

	case c.Valid && !c.Delayed && c.BusyPID == "":
		return "the server has counted no deleted row since the gap began", nil
	case e.anchored() && e.nobodyDeletes():
		return "the rows that were published last before the gap are there, and no deletion is known", nil

	case c.Delayed && (c.Valid || c.Upgraded):
		return "", ask("PostgreSQL 14 does not count deleted rows reliably, least of all those of an idle session: some may be missing")
	case !c.Valid:
		return "", ask("nothing tells how many rows were deleted since the gap began, because the server has begun to count anew, as after a crash, a promotion or a restore, or did not count: they may be missing")
	}
	return "", &problem.Error{
		Text:     "the session with PID " + c.BusyPID + " is in a long transaction, and has not told the server yet whether it has deleted rows before",
		HintText: `when that transaction has ended, "walpost recover"; to end it: select pg_terminate_backend(` + c.BusyPID + `)`,
	}
}

// nobodyDeletes reports whether the counter's history shows that nobody but walpost deletes rows. An upgrade
// may interrupt that history, unless the events were published before it: no anchor is older than all of those.
func (e Evidence) nobodyDeletes() bool {
	c := e.Counter
	continuous := c.Valid || c.Upgraded && !e.WasPublished
	return continuous && !c.EverDeleted && !c.Late
}

// truncated reports whether a table may have lost rows that neither proof would show.
func (e Evidence) truncated() bool {
	return slices.ContainsFunc(e.Tables, func(t Table) bool { return !t.Anchored && !t.NeverTruncated })
}

func (e Evidence) anchored() bool {
	return len(e.Tables) > 0 && !slices.ContainsFunc(e.Tables, func(t Table) bool { return !t.Anchored })
}

// ask is a doubt that only an operator can resolve.
func ask(format string, args ...any) *problem.Error {
	return &problem.Error{
		Text:     fmt.Sprintf(format, args...),
		HintText: `nothing tells whether rows were deleted before they were published: compare with what the application knows, then "walpost recover --give-up REASON"`,
	}
}

// counterOf compares the server's count with the one that each gap began with.
func counterOf(gaps []checkpoint.Gap, now checkpoint.Deletions, wasPublished bool) Counter {
	c := Counter{Enabled: now.In != "", Valid: true, EverDeleted: now.Rows > 0 || wasPublished && now.Cleaned > 0, Delayed: now.Delayed, Late: now.Silent}
	for _, gap := range gaps {
		deleted, valid := gap.DeletedSince(now)
		c.Valid = c.Valid && valid && !gap.FromDump() // the count is of other tables, even on a server from the same disk image
		c.Upgraded = c.Upgraded || gap.FromDump() || gap.Reason == checkpoint.Upgraded
		c.Deleted = max(c.Deleted, deleted)
		c.EverDeleted = c.EverDeleted || gap.Deletes
	}
	return c
}

// readCounter waits until the server has counted what other sessions and walpost's cleanup have deleted.
func (j *Job) readCounter(ctx context.Context) (Counter, error) {
	var busy []string // at the first look
	for began, first := j.opt.Now(), true; ; first = false {
		call, cancel := context.WithTimeout(ctx, storeTimeout)
		now, err := j.opt.Store.Deleted(call, oids(j.rows.Tables()))
		cancel()
		if err != nil {
			return Counter{}, err
		}
		if first {
			busy = now.Busy
		}
		c := counterOf(j.Gaps, now, j.WasPublished())
		c.BusyPID = now.StillBusy(busy)
		decided := !c.Enabled || !c.Valid && (c.EverDeleted || !c.Upgraded) || c.Deleted > 0 || now.All
		if decided && !now.Lately || j.opt.Now().Sub(began) > checkpoint.CountedWithin {
			return c, nil
		}
		if err := retry.Wait(ctx, 500*time.Millisecond); err != nil {
			return c, err
		}
	}
}

func oids(tables []*slot.Definition) []uint32 {
	list := make([]uint32, len(tables))
	for i, def := range tables {
		list[i] = def.OID
	}
	return list
}
