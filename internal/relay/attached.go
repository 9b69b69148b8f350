package relay

import (
	"fmt"
	"slices"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/slot"
)

// noteAttached records the gaps of the partitions that were attached between the check last and the position end.
// The rows that they had then wait for an operator, because they may be history. The later rows that PostgreSQL 14
// omits are backfilled automatically, once a session has begun after the attachment.
func (p *publication) noteAttached(now *slot.Published, last slot.Looked, end pglogrepl.LSN) {
	for _, t := range now.Tables {
		if t.Attached == nil {
			continue
		}
		gap := checkpoint.Gap{From: last.LSN, To: end, Reason: checkpoint.PublicationChanged, Tables: []string{entry(t.OID, t.Table)}, Only: true}
		if filled := t.Attached.Filled; len(filled) > 0 {
			gap.Detail = fmt.Sprintf("partition %s may have had rows when it was attached to %s", namePartitions(filled), t.Table)
			p.gaps.Note(gap)
		}
		gap.PublishedBefore = last.OldestXID
		if t.Attached.NeedsSession {
			p.restartAfter(gap)
		}
		if omitted := t.Attached.Omitted; len(omitted) > 0 {
			gap.Detail = fmt.Sprintf("partition %s was attached to %s, and PostgreSQL 14 may have omitted its new rows", namePartitions(omitted), t.Table)
			p.gaps.Note(gap)
			p.backfills.Reconsider()
		}
	}
}

// namePartitions names the first partition, and counts the others.
func namePartitions(list []slot.Table) string {
	if len(list) == 1 {
		return list[0].String()
	}
	return fmt.Sprintf("%s (and %d more)", list[0], len(list)-1)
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
		!slices.ContainsFunc(found.Published.Tables, func(t slot.PublishedTable) bool { return t.Partitioned }) {
		return
	}
	for _, gap := range stored.Gaps {
		if gap.Reason == checkpoint.PublicationChanged && gap.Only && gap.PublishedBefore != "" && gap.To > stored.LSN {
			p.restartAfter(gap)
		}
	}
}
