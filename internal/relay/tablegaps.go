package relay

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/slot"
)

// noteSelected records gaps for the tables that the monitor has found since its last look. The stream lacks the rows that
// they got before they joined the publication.
func (p *publication) noteSelected(change slot.PublicationChange) {
	p.mu.Lock()
	expected, completeBefore := p.expected, p.completeBefore
	p.mu.Unlock()
	if !p.opt.Selects || expected == nil || change.Before == nil {
		return
	}
	if completeBefore == "" {
		completeBefore = change.Before.OldestXID
	}
	added := change.Now.AddedSince(expected.Mark(), func(slot.PublishedTable) bool { return true })
	p.noteAdded(change.Now, p.monitor.Latest().Info, checkpoint.Gap{From: change.Before.CurrentLSN, To: change.After}, added, completeBefore)
	p.noteIncomplete(change.Now, completeBefore)
}

// lastKnown returns the checkpoint's description of the publication. A snapshot or a full backfill leaves none, and a pattern
// can select further tables while it runs, so then the description lists the tables that were read.
func (p *publication) lastKnown(now *slot.Published, stored *checkpoint.Checkpoint) string {
	if stored.Publication != "" || !p.opt.Selects || len(stored.Tables) == 0 {
		return stored.Publication
	}
	read := *now
	read.Tables = slices.DeleteFunc(slices.Clone(now.Tables), func(t slot.PublishedTable) bool { return !slices.Contains(stored.Tables, entry(t.OID, t.Table)) })
	return read.Mark()
}

// noteIncomplete keeps completeBefore for as long as a selected table is missing from the publication, which can be days.
func (p *publication) noteIncomplete(now *slot.Published, completeBefore string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.completeBefore = ""; now.Incomplete {
		p.completeBefore = completeBefore
	}
}

// noteAdded completes and records gap for tables that are new to this slot. Selected tables that were created since
// completeBefore are backfilled at once. For any other the operator decides: its rows may be years of history, or
// published by somebody else.
func (p *publication) noteAdded(now *slot.Published, server *slot.Info, gap checkpoint.Gap, added []slot.PublishedTable, completeBefore string) {
	var created, older []slot.PublishedTable
	for _, t := range added {
		entry, _ := strconv.ParseUint(t.Version, 10, 32)
		switch {
		case !p.opt.Selects || gap.PublishedBefore != "" || !isSince(t.Made, completeBefore, server):
			older = append(older, t)
		case t.Inherited && !isSince(uint32(entry), completeBefore, server):
			// A new partition of a table that was in the publication already: the stream has all its rows.
		default:
			created = append(created, t)
		}
	}
	note := func(tables []slot.PublishedTable, format string) {
		if len(tables) == 0 {
			return
		}
		var why []string
		for _, t := range tables {
			why = append(why, fmt.Sprintf(format, t.Table))
		}
		gap.Tables, gap.Only = published(tables), true
		p.noteLeftOut(now, server, gap, errors.New(strings.Join(why, "; ")))
	}
	note(older, "table %s is new in the configuration, and may have rows that were not published")
	gap.NewTables = true
	note(created, "table %s is new, and may have had rows before it joined the publication")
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
