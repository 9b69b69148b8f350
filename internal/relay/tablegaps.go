package relay

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strconv"

	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// checkAtStart returns the comparison of a relay's first session with the checkpoint. If the checkpoint describes no
// publication of this server, the comparison finds no difference.
func (p *publication) checkAtStart(now *catalog.Published, session *resume) *tableCheck {
	c := &tableCheck{before: now, now: now, end: session.found.WALEnd, server: session.found.Info, selects: p.opt.Selects}
	stored := session.stored
	if !session.continues() {
		return c
	}
	c.last = catalog.Looked{LSN: max(stored.LSN, stored.Began), OldestXID: stored.PublishedBefore}
	c.completeBefore = catalog.CompleteBefore(stored.Publication)
	c.streamed = stored.Tables
	c.notSkipped = p.notPassedOver(stored)
	if c.firstStart = stored.LSN == 0; c.firstStart {
		c.completeBefore = cmp.Or(c.completeBefore, stored.PublishedBefore)
	}
	var marked catalog.Published
	if json.Unmarshal([]byte(stored.Publication), &marked) == nil {
		c.before = &marked
	} else if c.selects != nil && len(stored.Tables) > 0 {
		// A checkpoint whose publication column is empty has only the tables that a snapshot or a full backfill has read.
		c.before = new(*now)
		c.before.Tables = slices.DeleteFunc(slices.Clone(now.Tables), func(t catalog.PublishedTable) bool {
			return !slices.Contains(stored.Tables, entry(t.OID, t.Table))
		})
	}
	if looked := marked.Looked; looked != nil && c.last.OldestXID != "" {
		// The last relay went on until it would have looked again. The checkpoint's own position may be older still.
		c.last = catalog.Looked{LSN: min(c.last.LSN, looked.LSN), OldestXID: looked.OldestXID, NextXID: looked.NextXID}
	}
	return c
}

// continues reports whether the checkpoint has a position on the session's server.
func (r *resume) continues() bool {
	return r.stored != nil && (r.stored.LSN > 0 || r.stored.Began > 0) && r.stored.SystemID == r.found.SystemID
}

// checkSelected records the gaps of single tables after a change that the monitor has found. It reports whether they
// account for the whole change.
func (p *publication) checkSelected(change slot.PublicationChange) bool {
	p.mu.Lock()
	before, completeBefore := p.remembered(), p.completeBefore
	p.mu.Unlock()
	if p.opt.Selects == nil || before == nil || change.Before == nil {
		return false
	}
	c := &tableCheck{
		before: before, now: change.Now, end: change.After, server: p.monitor.Latest().Info, selects: p.opt.Selects,
		last:           catalog.Looked{LSN: change.Before.CurrentLSN, OldestXID: change.Before.OldestXID, NextXID: change.Before.NextXID},
		completeBefore: cmp.Or(completeBefore, change.Before.OldestXID),
		streamed:       p.tables.entries(),
		notSkipped:     func(catalog.PublishedTable) bool { return true },
		broken:         p.confirmer.PublicationError() != nil,
	}
	p.noteTables(c)
	p.tables.followRenames(change.Now)
	return c.isolates()
}

// noteTables records the gaps of a check, and keeps what later checks need. A table can stay reported for days.
func (p *publication) noteTables(c *tableCheck) {
	for _, gap := range c.gaps() {
		p.noteLeftOut(c.now, c.server, gap, errors.New(gap.Detail))
		p.backfills.Reconsider()
	}
	for _, oid := range c.recreated(p.current() == nil) {
		p.recreated.Store(oid, nil)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting = c.waiting()
	p.retired = c.retired()
	if p.completeBefore = ""; c.now.Incomplete {
		p.completeBefore = cmp.Or(c.completeBefore, c.server.OldestXID)
	}
}

// remembered returns the expected publication with what only the relay knows of it, or nil. The caller holds mu.
func (p *publication) remembered() *catalog.Published {
	if p.expected == nil {
		return nil
	}
	all := *p.expected
	all.Unpublished = p.unpublished
	all.Waiting = p.waiting
	all.Retired = p.retired
	all.CompleteBefore = p.completeBefore
	return &all
}

// isSince reports whether a catalog row's xmin is transaction xid or a later one. It has only 32 bits, so the upper bound
// keeps out a row from before a wraparound. That bound has some slack: the row may be a moment younger than the look at the server.
func isSince(xmin uint32, xid string, server *slot.Info) bool {
	const slack = 1 << 20
	since, err := strconv.ParseUint(xid, 10, 64)
	if err != nil {
		return false
	}
	next, err := strconv.ParseUint(server.NextXID, 10, 64)
	return err == nil && since <= next && uint64(xmin-uint32(since)) < next-since+slack
}
