package relay

import (
	"fmt"
	"slices"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/outboxes"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// noteAttached records the gaps of the partitions that were attached between the check last and the position end. The
// rows that a cursor has passed wait for an operator, because they may be history. The later rows that PostgreSQL 14
// omits are backfilled automatically, once a session has begun after the attachment.
func (p *publication) noteAttached(now *catalog.Published, last catalog.Looked, end pglogrepl.LSN) {
	for _, t := range now.Tables {
		if t.Attached == nil {
			continue
		}
		for _, partition := range t.Attached.Filled {
			gap := partitionGap(t, partition, last.LSN, end)
			gap.Detail = fmt.Sprintf("partition %s may have had rows when it was attached to %s", partition.Table, t.Table)
			p.gaps.Note(gap)
		}
		if t.Attached.NeedsSession {
			gap := continuity.PublicationChanged(last, end, "")
			gap.Only = true
			p.restartAfter(gap)
		}
		for _, partition := range t.Attached.Omitted {
			gap := partitionGap(t, partition, last.LSN, end)
			gap.PublishedBefore = last.OldestXID
			gap.Detail = fmt.Sprintf("partition %s was attached to %s, and PostgreSQL 14 may have omitted its new rows", partition.Table, t.Table)
			p.gaps.Note(gap)
			p.backfills.Reconsider()
		}
	}
}

// partitionGap returns a gap that covers only one partition of t.
func partitionGap(t catalog.PublishedTable, partition catalog.Partition, from, to pglogrepl.LSN) checkpoint.Gap {
	entries := []string{outboxes.Entry(t.OID, t.Table), outboxes.Entry(partition.OID, partition.Table)}
	gap := continuity.TablesLeftOut(entries, from, to, "")
	gap.OfPartition = true
	return gap
}

// restartAfter makes the relay begin a session after a gap's end, and backfill no publication's gap before that.
func (p *publication) restartAfter(gap checkpoint.Gap) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.growing == nil || p.growing.To > 0 && p.growing.To < gap.To { // one without an end restarts the session later
		p.growing = &gap
	}
}

// restartAfterStored calls restartAfter for the gaps that may be those of an attachment which the last relay has not passed.
func (p *publication) restartAfterStored(stored *checkpoint.Checkpoint, found slot.Found) {
	if p.current() != nil || stored == nil || !found.Info.OmitsAttached() ||
		!slices.ContainsFunc(found.Published.Tables, func(t catalog.PublishedTable) bool { return t.Partitioned }) {
		return
	}
	for _, gap := range stored.Gaps {
		if gap.Reason == checkpoint.PublicationChanged && gap.Only && !gap.Manual && gap.PublishedBefore != "" && gap.To > stored.LSN {
			p.restartAfter(gap)
		}
	}
}
