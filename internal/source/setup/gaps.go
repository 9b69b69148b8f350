package setup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// planSlotGaps plans the gaps of a slot that stays: for a missing publication, and for walpost's missing tables,
// with which the quarantined events are gone.
func (p *planner) planSlotGaps() {
	s := p.slot
	if p.publication.found == nil && !s.hasPublished() { // a relay that has published detects this itself
		since := catalog.Looked{LSN: s.stored.Began, OldestXID: s.stored.PublishedBefore}
		p.planGap(finishing, continuity.PublicationChanged(since, 0, fmt.Sprintf("publication %q did not exist", p.Publication)))
	}
	// A connector's slot usually starts without the tables, so its use alone does not show that they existed.
	existed := !p.Connector || p.own.remains
	relayStreams := strings.HasPrefix(s.info.HolderApplication, "walpost/")
	switch {
	case !p.own.lacking:
	case s.claimed, existed && (s.used || relayStreams):
		gap := continuity.CheckpointMissing(fmt.Sprintf("slot %q was in use", p.Slot))
		for _, t := range p.Tables {
			if def := p.tables[t].def; def != nil {
				gap.Tables = append(gap.Tables, stored.Table{OID: def.OID, Name: t.String()}.String())
			}
		}
		p.planGap(creating, gap)
	case p.Connector && (relayStreams || !s.info.Active):
		p.add(Step{Warning: &problem.Error{
			Kind: catalog.ErrTable,
			Text: fmt.Sprintf("slot %q is older than walpost's tables. If earlier ones were dropped, the events in their quarantine are not in Kafka", p.Slot),
			Fix:  problem.Do("no action is needed if this database never had them. Otherwise delete no rows yet, and run %q while the relay runs", walpost.Verify),
		}})
	}
}

func (p *planner) planGap(in phase, gap checkpoint.Gap) {
	p.add(Step{phase: in, gap: gap, run: (*applier).recordGap})
}

// endGap lets a slot's gap reach to the end of the WAL, unless it already has an end.
func (a *applier) endGap(ctx context.Context, gap *checkpoint.Gap) (err error) {
	if gap.Reason != "" && gap.To == 0 && !a.polls() {
		gap.To, _, err = slot.Ended(ctx, a.primary)
	}
	return err
}

// recordGap records the step's gap.
func (a *applier) recordGap(ctx context.Context) error {
	gap := a.step.gap
	if gap.Reason == checkpoint.CheckpointMissing { // the relay reports the gap of a publication
		a.mayHaveGaps = true
	}
	err := a.endGap(ctx, &gap)
	for _, name := range a.names() {
		if err == nil {
			err = checkpoint.NoteGap(ctx, a.primary, name, gap)
		}
	}
	return failed("record the gap", err)
}

// reportGaps adds the open gaps to the report, if this run may have added one.
func (a *applier) reportGaps(ctx context.Context) error {
	if !a.mayHaveGaps {
		return nil
	}
	for _, name := range a.names() {
		gaps, err := checkpoint.OpenGaps(ctx, a.primary, name)
		if err != nil {
			return failed("read the gaps", err)
		}
		a.report.Gaps = append(a.report.Gaps, gaps...)
	}
	return nil
}

// recordSlotGap records what a new slot would hide: the events that were committed after an earlier slot of these
// tables stopped. It reports whether there is such a gap.
func (a *applier) recordSlotGap(ctx context.Context, systemID string) (bool, error) {
	last, from, err := a.resumeCheckpoint(ctx, systemID)
	if err != nil || !last.Known() {
		return false, failed("read the checkpoint", checkpoint.IgnoreNoStore(err))
	}
	otherCluster := systemID != "" && last.SystemID != "" && systemID != last.SystemID
	if otherCluster && last.LSN == 0 {
		return false, nil
	}
	open, err := checkpoint.OpenGaps(ctx, a.primary, a.Slot)
	if err != nil {
		return false, failed("read the gaps", err)
	}
	gap := continuity.SlotCreated(a.Slot, from, last, otherCluster)
	recorded := slices.IndexFunc(open, func(g checkpoint.Gap) bool { return g.To == 0 && !g.Unconfigured() })
	switch {
	case recorded >= 0 && !otherCluster:
		return true, nil
	case recorded >= 0 && a.Source == Messages: // a second gap would only select rows, so the first gets the new detail
		gap.From = open[recorded].From
		gap.Reason = open[recorded].Reason
	}
	return true, failed("record the gap", checkpoint.NoteGap(ctx, a.primary, a.Slot, gap))
}

// resumeCheckpoint returns the checkpoint from which a new slot continues, or nil, and the slot that wrote it. If
// this name has none, it copies that of another slot of the same tables.
func (a *applier) resumeCheckpoint(ctx context.Context, systemID string) (*checkpoint.Checkpoint, string, error) {
	last, err := checkpoint.Read(ctx, a.primary, a.Slot)
	if err != nil || last == nil && a.Switches {
		return nil, "", err
	}
	sources, err := a.sources(ctx)
	if err != nil {
		return nil, "", err
	}
	oids, names, err := catalog.Identify(ctx, a.primary, a.Tables)
	if err != nil {
		return nil, "", err
	}
	if last != nil {
		if err := checkpoint.TakeBack(ctx, a.primary, a.Slot, last.LSN, sources); err != nil {
			return nil, "", err
		}
		return last, a.Slot, checkpoint.OthersSince(ctx, a.primary, a.Slot, oids, names)
	}
	from, err := checkpoint.CopyCheckpoint(ctx, a.primary, a.Slot, systemID, oids, names, sources)
	if err == nil && from != "" {
		last, err = checkpoint.Read(ctx, a.primary, a.Slot)
	}
	return last, from, err
}

// endGaps ends the open-ended gaps where a new slot begins.
func (a *applier) endGaps(ctx context.Context, systemID string, start pglogrepl.LSN) error {
	a.mayHaveGaps = true
	return failed("record where the new slot begins", checkpoint.NewSlot(ctx, a.primary, a.Slot, systemID, start))
}

// MostOlder is the number of older rows up to which Report.Older is exact.
const MostOlder = 1000

// countRows counts the rows of the outbox tables that the role may read.
func (a *applier) countRows(ctx context.Context) (total int) {
	for _, t := range a.Tables {
		var rows int
		sql := fmt.Sprintf("select count(*) from (select from %s limit %d) r", t.Quoted(), MostOlder+1)
		if pg.MayRead(ctx, a.primary, t.Quoted()) == nil && a.primary.QueryRow(ctx, sql).Scan(&rows) == nil {
			total += rows
		}
	}
	return min(total, MostOlder+1)
}

// recordOlderRows records that the counted rows await an operator's decision.
func (a *applier) recordOlderRows(ctx context.Context) error {
	if a.report.Older == 0 || a.OlderRows != Ask {
		return nil
	}
	err := checkpoint.NoteUndecided(ctx, a.primary, a.names()[0])
	return failed("record that rows are older than the "+kind(a.Slot), checkpoint.IgnoreNoStore(err))
}
