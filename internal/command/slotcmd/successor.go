package slotcmd

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/source/readers"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// successor is the slot or cursor that publishes this one's events in its place.
type successor struct {
	*readers.Reader
	flags    string        // select it on a command line
	proven   bool          // it publishes every event after from
	from     readers.Start // zero: all events
	reached  pglogrepl.LSN // it has published the commits from there up to this position
	caughtUp bool          // that includes everything committed before this command
	lags     bool          // it was awaited, and has not caught up
}

// hint says how to publish the events that remain.
func (s *successor) hint() *problem.Remedy {
	steps := problem.Do("%q", walpost.Drain)
	switch {
	case s.lags:
		return problem.Do("%s also has these events: run this again when its relay has published them", s)
	case s.OpenGaps:
		return problem.Do("%s has open gaps: close them as %q shows, and run this again", s, walpost.Status.For(s.flags))
	case !s.proven:
		steps = problem.Do("%q and %s", walpost.Init.For(s.flags), steps)
	}
	return problem.Do("%s may not have published them: stop its relay, run %s, start that relay, and run this again", s, steps)
}

// findSuccessor sets r.next, if there is a successor.
func (r *slotRun) findSuccessor(ctx context.Context, tables []catalog.Table) error {
	g, err := r.Readers(ctx, tables)
	if peer := g.Successor(); peer != nil {
		from, known := peer.Covers(&g.Own)
		hidesGap := g.Own.OpenGaps && from.StartLSN > 0
		r.next = &successor{Reader: peer, flags: g.Flags(peer), from: from, proven: known && !hidesGap}
	}
	if err != nil || g.Own.Polls() || g.Alone {
		return err
	}
	renamed, err := checkpoint.SuccessorOf(ctx, r.Conn, r.info.Name, r.from) // it has backfilled from this slot's position
	for _, peer := range g.Others {
		if peer.Name == renamed.Slot && (r.next == nil || r.next.Reader == peer || !r.next.proven && peer.Exists) {
			r.next = &successor{Reader: peer, flags: g.Flags(peer), proven: true}
		}
	}
	return err
}

// awaitSuccessor gives the successor's running relay time to publish everything up to r.to.
func (r *slotRun) awaitSuccessor(ctx context.Context) (err error) {
	wait := r.flags.Wait
	if !r.next.Active || r.flags.Skip || r.flags.Gap {
		wait = 0
	}
	r.next.reached, r.next.caughtUp, err = r.awaitReader(ctx, r.next.Name, wait)
	r.next.lags = !r.next.caughtUp
	return err
}

// awaitReader waits until a cursor has published every committed row, or a slot has reached r.to. It returns how far that reader is.
func (r *slotRun) awaitReader(ctx context.Context, name string, wait time.Duration) (reached pglogrepl.LSN, done bool, err error) {
	before, err := r.newTransactionID(ctx)
	for deadline := time.Now().Add(wait); err == nil; err = retry.Wait(ctx, 200*time.Millisecond) {
		if checkpoint.IsCursor(name) {
			if rows, err := readers.Unpublished(ctx, r.Conn, name, before, 1); err != nil || rows == 0 {
				return r.to, err == nil, err
			}
		} else {
			info, err := slot.Inspect(ctx, r.SlotConn, name)
			if err != nil {
				return 0, false, err
			}
			left, err := checkpoint.Read(ctx, r.Conn, name)
			if err != nil || left == nil {
				return 0, false, err
			}
			if reached = left.LSN; info.Active { // an idle slot may have been advanced in SQL
				reached = command.SentBefore(info, left, info.CurrentLSN)
			}
			done = reached >= r.to
		}
		if done || time.Now().After(deadline) {
			break
		}
	}
	return reached, done, err
}

// newTransactionID returns an id that is higher than that of every committed transaction.
func (r *slotRun) newTransactionID(ctx context.Context) (id string, err error) {
	err = r.Conn.QueryRow(ctx, "select pg_snapshot_xmax(pg_current_snapshot())::text").Scan(&id)
	return id, err
}

// publishedBySuccessor counts, by table, the slot's pending events that its successor has published.
func (r *slotRun) publishedBySuccessor(ctx context.Context, tables []catalog.Table, pending []slot.Changes) (map[uint32]int64, error) {
	if err := r.findSuccessor(ctx, tables); err != nil || r.next == nil || !r.next.proven || len(pending) == 0 {
		return nil, err
	}
	if err := r.awaitSuccessor(ctx); err != nil {
		return nil, err
	}
	var later []slot.Changes
	var err error
	counted := true
	from := max(r.from, r.next.from.StartLSN)
	if from > r.from {
		pending, counted, err = r.peek(ctx, from)
	}
	if counted && !r.next.caughtUp {
		later, counted, err = r.peek(ctx, max(from, r.next.reached))
	}
	if !counted {
		return nil, err
	}
	published := make(map[uint32]int64)
	var total int64
	for _, c := range later {
		published[c.OID] = -c.Events
	}
	for _, c := range pending {
		if published[c.OID] += c.Events; !slices.Contains(r.next.Tables, c.OID) {
			delete(published, c.OID)
		}
		total += published[c.OID]
	}
	if r.next.Polls() { // a cursor never sees a row that is deleted at once
		if lacking, err := r.withoutRows(ctx, total); err != nil || lacking > 0 {
			return nil, err
		}
	}
	return published, nil
}

// successorHasAll reports whether the successor has published all pending events, for a slot whose WAL cannot be counted.
func (r *slotRun) successorHasAll(ctx context.Context, left *checkpoint.Checkpoint) (bool, error) {
	selected, err := r.Outbox.Select(ctx, r.Conn)
	if err != nil || r.Outbox.Messages && !r.Config.Messages() {
		return false, nil // the refusal says why the events cannot be counted
	}
	if err := r.findSuccessor(ctx, selected.Tables); err != nil || r.next == nil || !r.next.proven || r.next.from.StartLSN > r.from || !r.next.reads(left.Tables) {
		return false, err
	}
	if r.next.Polls() {
		if deleted, err := checkpoint.DeletedSinceCheckpoint(ctx, r.Conn, r.info.Name); err != nil || deleted != "" {
			return false, err
		}
	}
	err = r.awaitSuccessor(ctx)
	return r.next.caughtUp, err
}

// reads reports whether there are tables, in their stored form, and the successor reads them all.
func (s *successor) reads(entries []string) bool {
	return len(entries) > 0 && !slices.ContainsFunc(entries, func(entry string) bool {
		t, _ := stored.ParseTable(entry)
		return !slices.Contains(s.Tables, t.OID)
	})
}

// closeInheritedGaps closes the gap before a dropped slot's start, if an older slot has published all its events.
func (r *slotRun) closeInheritedGaps(ctx context.Context) error {
	if r.next == nil || !r.next.proven || r.next.from.StartLSN > 0 {
		return nil
	}
	gaps, err := checkpoint.OpenGaps(ctx, r.Conn, r.info.Name)
	for _, g := range gaps {
		if err == nil && g.Reason == checkpoint.SlotMissing && r.next.reads(g.Entries) {
			_, err = checkpoint.CloseGap(ctx, r.Conn, r.info.Name, g.ID, checkpoint.ClosedOtherSlot, "left to "+r.next.String())
		}
	}
	return err
}
