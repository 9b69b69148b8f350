package relay

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"

	"github.com/walpost/walpost/internal/relay/outboxes"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// checkAtStart returns the comparison of a relay's first session with the checkpoint. If the checkpoint describes no
// publication of this server, the comparison finds no difference.
func (p *publication) checkAtStart(now *catalog.Published, session *resume) *outboxes.Comparison {
	c := &outboxes.Comparison{Before: now, Now: now, End: session.found.WALEnd, Server: session.found.Info, Selects: p.opt.Selects}
	stored := session.stored
	if !session.continues() {
		return c
	}
	c.Last = catalog.Looked{LSN: max(stored.LSN, stored.Began), OldestXID: stored.PublishedBefore}
	c.CompleteBefore = catalog.CompleteBefore(stored.Publication)
	c.Streamed = stored.Tables
	c.NotSkipped = p.notPassedOver(stored)
	if c.FirstStart = stored.LSN == 0; c.FirstStart {
		c.CompleteBefore = cmp.Or(c.CompleteBefore, stored.PublishedBefore)
	}
	var marked catalog.Published
	if json.Unmarshal([]byte(stored.Publication), &marked) == nil {
		c.Before = &marked
	} else if c.Selects != nil && len(stored.Tables) > 0 {
		// A checkpoint whose publication column is empty has only the tables that a snapshot or a full backfill has read.
		c.Before = new(*now)
		c.Before.Tables = slices.DeleteFunc(slices.Clone(now.Tables), func(t catalog.PublishedTable) bool {
			return !slices.Contains(stored.Tables, outboxes.Entry(t.OID, t.Table))
		})
	}
	if looked := marked.Looked; looked != nil && c.Last.OldestXID != "" {
		// The last relay went on until it would have looked again. The checkpoint's own position may be older still.
		c.Last = catalog.Looked{LSN: min(c.Last.LSN, looked.LSN), OldestXID: looked.OldestXID, NextXID: looked.NextXID}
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
	c := &outboxes.Comparison{
		Before: before, Now: change.Now, End: change.After, Server: p.monitor.Latest().Info, Selects: p.opt.Selects,
		Last:           *change.Before.Looked(),
		CompleteBefore: cmp.Or(completeBefore, change.Before.OldestXID),
		Streamed:       p.tables.Entries(),
		NotSkipped:     func(catalog.PublishedTable) bool { return true },
		Broken:         p.confirmer.PublicationError() != nil,
	}
	p.noteTables(c)
	p.tables.FollowRenames(change.Now)
	return c.Isolates()
}

// noteTables records the gaps of a check, and keeps what later checks need. A table can stay reported for days.
func (p *publication) noteTables(c *outboxes.Comparison) {
	for _, gap := range c.Gaps() {
		p.noteLeftOut(c.Now, c.Server, gap, errors.New(gap.Detail))
		p.backfills.Reconsider()
	}
	for _, oid := range c.Recreated(p.current() == nil) {
		p.recreated.Store(oid, nil)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting = c.Waiting()
	p.retired = c.Retired()
	if p.completeBefore = ""; c.Now.Incomplete {
		p.completeBefore = cmp.Or(c.CompleteBefore, c.Server.OldestXID)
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
