package sim

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
)

// gapRow is a row of walpost.gap. Its maps and slices are replaced, never changed.
type gapRow struct {
	checkpoint.Gap
	closed      bool
	backfilling bool      // a backfill has begun, and none has ended since
	notedBy     *instance // nil: a command
}

func (d *database) openGapRows() []*gapRow {
	return slices.DeleteFunc(slices.Clone(d.gaps), func(g *gapRow) bool { return g.closed })
}

// among returns the open rows of these gaps.
func (d *database) among(gaps []checkpoint.Gap) []*gapRow {
	return slices.DeleteFunc(d.openGapRows(), func(row *gapRow) bool {
		return !slices.ContainsFunc(gaps, func(g checkpoint.Gap) bool { return g.ID == row.ID })
	})
}

// openGaps is checkpoint.OpenGaps.
func (d *database) openGaps() (list []checkpoint.Gap) {
	open := d.openGapRows()
	apart := len(open) > 1 && slices.ContainsFunc(open, func(g *gapRow) bool { return g.Reason == checkpoint.AnotherKafka || g.Reason == checkpoint.KafkaLost })
	for _, row := range open {
		g := row.Gap
		g.Apart, g.LastTransactions, g.Offsets = apart, maps.Clone(g.LastTransactions), map[checkpoint.Partition]int64{}
		if g.Reason != checkpoint.KafkaLost && d.checkpoint != nil {
			for p, o := range d.checkpoint.offsets { // partitions that were first written since
				g.Offsets[p] = o.first
			}
		}
		maps.Copy(g.Offsets, row.Offsets)
		list = append(list, g)
	}
	return list
}

// noteGap is checkpoint.NoteGap: a gap that is open already only gets the new end.
func (pg *postgres) noteGap(g checkpoint.Gap, by *instance) {
	if pg.world.calm() {
		pg.world.fail("I9", "a gap that is none: %+v", g)
	}
	known := false
	for _, row := range pg.openGapRows() {
		if row.From == g.From && row.Reason == g.Reason {
			if g.Reason == checkpoint.AnotherKafka && (row.KafkaBefore != g.KafkaBefore || row.KafkaAfter != g.KafkaAfter) {
				row.Backfill = checkpoint.Backfill{}
			}
			known, row.Detail, row.KafkaBefore, row.KafkaAfter = true, g.Detail, g.KafkaBefore, g.KafkaAfter
			if g.Reason == checkpoint.SlotMoved {
				row.To = max(row.To, g.To)
			} else if g.To > 0 || g.Reason == checkpoint.SlotMissing || g.Reason == checkpoint.SlotLost {
				row.To = g.To
			}
		}
	}
	if !known && !g.Lengthened {
		pg.gaps = append(pg.gaps, &gapRow{Gap: pg.newGap(g), notedBy: by})
	}
	pg.end += 304
	pg.world.log("postgres", "gap noted: %s from %v to %v, known=%v lost=%v: %s", g.Reason, g.From, g.To, known, g.Lost, g.Detail)
	if len(g.Lost) > 0 {
		pg.noteLost(g.Lost)
	}
}

// newGap adds what a gap takes from the checkpoint.
func (d *database) newGap(g checkpoint.Gap) checkpoint.Gap {
	c := d.checkpoint
	if c == nil {
		c = &checkpointRow{}
	}
	e := c.evidence
	if g.Reason == checkpoint.SlotMoved && c.advanced != nil {
		e = *c.advanced
	}
	xid := parseXID(g.PublishedBefore)
	if c.publishedBefore > 0 {
		xid = min(xid, c.publishedBefore)
	}
	row := checkpoint.Gap{
		ID: int64(len(d.gaps) + 1), Slot: slotName, From: g.From, To: g.To, Reason: g.Reason, Detail: g.Detail, NotedAt: time.Now(),
		KafkaBefore: g.KafkaBefore, KafkaAfter: g.KafkaAfter,
		Polled: g.Polled, PublishedBefore: formatXID(xid), LastTransactions: e.recent, Deleted: e.deleted, CountedIn: e.countedIn, Deletes: c.deletes,
		Entries: c.Tables, Offsets: map[checkpoint.Partition]int64{},
	}
	for _, entry := range c.Tables {
		_, name := splitEntry(entry)
		row.Tables = append(row.Tables, name)
	}
	switch {
	case g.ID == 0 && len(g.Offsets) > 0:
		row.Offsets = maps.Clone(g.Offsets)
	case g.Reason != checkpoint.KafkaLost:
		for p, o := range c.offsets {
			row.Offsets[p] = o.older
		}
	}
	return row
}

// noteLost adds partitions to the gap of Kafka's losses, and takes their offsets back.
func (d *database) noteLost(lost map[checkpoint.Partition]int64) {
	for _, row := range d.openGapRows() {
		if row.Reason == checkpoint.KafkaLost {
			row.Requested, row.Backfill, row.Losses = false, checkpoint.Backfill{}, row.Losses+len(lost)
			row.Offsets = maps.Clone(row.Offsets)
			maps.Copy(row.Offsets, lost)
		}
	}
	if d.checkpoint == nil {
		return
	}
	for p, o := range d.checkpoint.offsets {
		for l, at := range lost {
			if l.Topic == p.Topic {
				o.cluster, o.topicID = "", ""
				o.writeFor = 0
			}
			if l == p {
				o.log, o.older, o.newer, o.first = min(o.log, at), min(o.older, at), min(o.newer, at), min(o.first, at)
			}
		}
		d.checkpoint.offsets[p] = o
	}
}

// NoteGap is checkpoint.Store's.
func (s *store) NoteGap(ctx context.Context, g checkpoint.Gap) error {
	g.Offsets, g.Lost = maps.Clone(g.Offsets), maps.Clone(g.Lost)
	return s.do(ctx, "note a gap", func() error { s.pg.noteGap(g, s.who); return nil })
}

// Gaps is checkpoint.Store's.
func (s *store) Gaps(ctx context.Context) ([]checkpoint.Gap, error) {
	return query(ctx, s, "read the gaps", s.pg.openGaps)
}

// Forgotten is checkpoint.Store's.
func (s *store) Forgotten(ctx context.Context, gaps []checkpoint.Gap) ([]checkpoint.Gap, error) {
	return query(ctx, s, "look for gaps", func() []checkpoint.Gap {
		return slices.DeleteFunc(slices.Clone(gaps), func(g checkpoint.Gap) bool {
			return slices.ContainsFunc(s.pg.gaps, func(row *gapRow) bool { return g.Same(row.Gap) })
		})
	})
}

// RequestAutoRefill is checkpoint.Store's.
func (s *store) RequestAutoRefill(ctx context.Context) error {
	return s.do(ctx, "request a refill", func() error {
		for _, row := range s.pg.openGapRows() {
			row.Requested = row.Requested || row.Refillable()
		}
		return nil
	})
}

// Refilling is checkpoint.Store's.
func (s *store) Refilling(ctx context.Context, rows int64) error {
	return s.do(ctx, "note how far the refill is", func() error {
		for _, row := range s.pg.openGapRows() {
			if row.Requested {
				row.Read = rows
				row.backfilling = true
				s.pg.scansLostOffsets(row)
			}
		}
		return nil
	})
}

// Refilled is checkpoint.Store's. A gap stays open if a loss was added to it meanwhile.
func (s *store) Refilled(ctx context.Context, gaps []checkpoint.Gap, b checkpoint.Backfill) error {
	var end pglogrepl.LSN
	losses := map[int64]int{}
	for _, g := range gaps {
		end, losses[g.ID] = max(end, g.To), g.Losses
	}
	return s.do(ctx, "close the gaps", func() error {
		if s.epoch != 0 && s.claimedOn != s.pg.runs {
			return errReset
		}
		for _, row := range s.pg.among(gaps) {
			lostAgain := (row.Reason == checkpoint.SlotMissing || row.Reason == checkpoint.SlotLost) && (row.To > end || row.To == 0 && end > 0)
			if row.Requested && row.Losses == losses[row.ID] && !lostAgain {
				row.closed, row.To = true, end
				s.pg.backfilled(row)
				s.pg.world.log("postgres", "gap %d closed by %s: %s", row.ID, s.who.name, b.Proof)
			}
		}
		return nil
	})
}

// RefillFailed is checkpoint.Store's.
func (s *store) RefillFailed(ctx context.Context, gaps []checkpoint.Gap, why checkpoint.Backfill) error {
	return s.do(ctx, "note why the gaps are not refilled", func() error {
		for _, row := range s.pg.among(gaps) {
			if row.Requested {
				row.Requested, row.Backfill = false, why
				row.Backfill.At = time.Now()
				if why.Published {
					s.pg.backfilled(row)
				}
				s.pg.world.log("postgres", "gap %d left open by %s: %s", row.ID, s.who.name, why.Error)
			}
		}
		return nil
	})
}

// NoteAdvanced is checkpoint.Store's.
func (s *store) NoteAdvanced(ctx context.Context, gap *checkpoint.Gap) error {
	if gap != nil {
		gap = &checkpoint.Gap{
			From: gap.From, To: gap.To, Reason: checkpoint.SlotMoved, PublishedBefore: gap.PublishedBefore, NotedAt: gap.NotedAt, Offsets: maps.Clone(gap.Offsets),
			Promoted: gap.Promoted, PromotedIn: gap.PromotedIn,
		}
	}
	return s.guarded(ctx, "note an advanced slot", func() {
		c := s.pg.checkpoint
		switch c.Advanced = gap; {
		case gap == nil:
			c.advanced = nil
		case c.advanced == nil:
			c.advanced = new(c.evidence)
		}
	})
}

// Deleted is checkpoint.Store's, of a server whose delete counter is never late.
func (s *store) Deleted(ctx context.Context, _ []uint32) (checkpoint.Deletions, error) {
	return query(ctx, s, "count deleted rows", func() checkpoint.Deletions {
		pg := s.pg
		d := checkpoint.Deletions{Rows: pg.counted - pg.cleaned, Cleaned: pg.cleaned, In: pg.countedIn(), At: pg.end, All: true}
		if c := pg.checkpoint; c != nil {
			d.ByOthers = c.deletedByOthers || d.Rows > 0
			c.deletedByOthers = c.deletedByOthers || d.ByOthers && s.epoch == c.Epoch
		}
		for _, row := range pg.openGapRows() {
			row.Deletes = row.Deletes || d.Rows > 0
		}
		return d
	})
}

// StatsPeriod is checkpoint.Store's.
func (s *store) StatsPeriod(ctx context.Context) (string, error) {
	return query(ctx, s, "read the period of the statistics", s.pg.countedIn)
}

// KeepDeleted is checkpoint.Store's.
func (s *store) KeepDeleted(ctx context.Context, d checkpoint.Deletions) error {
	return s.do(ctx, "keep the number of deleted rows", func() error {
		c := s.pg.checkpoint
		if s.mine() != nil || c.Timeline != s.pg.timeline {
			return nil
		}
		var before int64
		if c.deleted != nil {
			before = *c.deleted
		}
		c.deleted, c.countedIn, c.deletes = &d.Rows, d.In, c.deletes || d.In == "" || c.countedIn != d.In || d.Rows > before
		return nil
	})
}
