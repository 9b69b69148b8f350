package relay

import (
	"cmp"
	"context"
	"slices"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/sink"
)

// A slot that is older than the initial snapshot brings the events committed in between again: the overlap. The
// deduplication scan of the stream's term finds those that the snapshot has delivered. It skips the chunks without one.

// overlap is a range of the WAL whose events a snapshot or backfill has published, except those with deleted rows.
type overlap struct{ from, to pglogrepl.LSN }

// holdOverlap makes confirmable wait for the end of the overlap. A backfill can only have passed deleted rows if its gap stays
// open. Its overlap lasts until a stream has reached the WAL's end, which gives the checkpoint its InFlightBytes again.
func (t *term) holdOverlap(left *checkpoint.Checkpoint, walEnd pglogrepl.LSN) {
	if left == nil {
		return
	}
	to := t.inherited.overlapEnd
	backfilled := func(g checkpoint.Gap) bool { return g.Backfill.Published }
	if left.InFlightBytes == 0 && slices.ContainsFunc(left.Gaps, backfilled) {
		to = walEnd
	}
	_, confirmed := t.confirmer.Current()
	t.overlap.Store(&overlap{from: cmp.Or(t.tracker.Mark(), max(confirmed, left.LSN)), to: to})
}

// confirmable returns the position at which a successor may begin: the mark, but none inside an overlap. The stream sends
// the event of a deleted row after the newer ones of its key, and a successor repeats those only if it gets that event too (I2).
func (t *term) confirmable() pglogrepl.LSN {
	mark := t.tracker.Mark()
	if o := t.overlap.Load(); o != nil && mark < min(o.to, pglogrepl.LSN(t.replayEnd.Load())) {
		return min(mark, o.from)
	}
	return mark
}

// skipChunks leaves the snapshot's chunks out of a scan if their events cannot come again in this term. It clears a
// progress that no later term may use.
func (t *term) skipChunks(ctx context.Context, plan *sink.Recovery, facts scanFacts, cluster string) error {
	progress := validProgress(facts.stored, facts.history.SystemID, cluster)
	switch {
	case t.resumed != nil:
		plan.Skip = chunkRanges(t.resumed, true)
	case facts.stored == nil || facts.stored.SnapshotProgress == "" || t.checkpointer.Disabled():
	case progress == nil || t.kind == fromInitial:
		if err := t.saveSnapshotProgress(ctx, ""); err != nil && !t.checkpointer.GoOnWithout(err) {
			return err
		}
	case t.kind == fromStream:
		plan.Skip = chunkRanges(progress, false)
		t.inherited.overlapEnd = max(t.inherited.overlapEnd, pglogrepl.LSN(progress.End))
		t.followsSnapshot.Store(true)
	}
	return nil
}

// chunkRanges returns the offsets of the settled chunks, with or without those of the overlap.
func chunkRanges(progress *stored.SnapshotProgress, withOverlap bool) map[sink.Partition][][2]int64 {
	ranges := make(map[sink.Partition][][2]int64)
	for _, p := range progress.Partitions {
		for _, r := range p.Ranges {
			if withOverlap || !r.Overlap {
				ranges[partitionOf(p)] = append(ranges[partitionOf(p)], [2]int64{r.From, r.To})
			}
		}
	}
	return ranges
}

// forgetSnapshot is the chore that clears the snapshot's progress once the checkpoint's offsets have passed its records.
func (c *chores) forgetSnapshot(ctx context.Context) {
	t := c.current()
	if !t.followsSnapshot.Load() || !t.claim.Started() || !c.kafka.ScanSettled(uint64(c.checkpointer.Durable())) {
		return
	}
	if t.saveSnapshotProgress(ctx, "") == nil {
		t.followsSnapshot.Store(false)
	}
}

// overlapOffsets returns the checkpoint's offsets after a delivered snapshot. If the scan could not remember all that it
// would read from there, it gets the newest records, because rows are read oldest first.
func (c *chunks) overlapOffsets(ctx context.Context, left *checkpoint.Checkpoint) map[sink.Partition]int64 {
	if left == nil || hasLostRecords(left.Gaps) || c.t.checkpointer.LossUnwritten(new(c.t.sink.Status())) {
		return nil
	}
	offsets := make(map[sink.Partition]int64)
	topics := make(map[string]bool)
	var toRead int64
	for _, p := range c.progress.Partitions {
		from := left.Offsets[partitionOf(p)]
		for _, r := range p.Ranges {
			switch {
			case r.Overlap:
			case r.From <= from:
				from = max(from, r.To)
			case !c.unsaved:
				toRead -= r.To - r.From
			}
		}
		toRead += p.End - from
		offsets[partitionOf(p)] = from
		topics[p.Topic] = true
	}
	if toRead <= dedup.DefaultMaxEvents {
		return offsets
	}
	newest, err := c.t.kafka.OffsetsSince(ctx, dedup.Since{All: true, Topics: func(name string) bool { return topics[name] }})
	if err != nil && ctx.Err() == nil {
		c.t.log.Warn("cannot find the snapshot's newest records; events committed since the slot was created may be duplicated", zap.Error(err))
	}
	return newest
}
