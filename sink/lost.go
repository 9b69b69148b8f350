package sink

import (
	"context"
	"maps"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// A partition lacks records that it had acknowledged when its end, or the offset of a new record,
// is below theirs. Its topic was deleted and made again, or a broker without them leads it. What
// went by retention leaves the end where it was.
//
// Ends are checked at each start, with each acknowledgement and every 30 s. Where others write to the topic,
// the sink checks that its last batch is still in place. These losses go unnoticed, and only "walpost verify" finds them:
//
//   - A partition has grown past its old end again while no relay ran, and neither the topic id nor the producer id of the
//     checkpoint's last write shows it, as when the relay may not read the topic.
//   - The lost records were written only by a "walpost replay" that has ended.
//   - The relay is killed, or loses PostgreSQL, before it has recorded the loss or the backfill that wrote the records.
//   - Retention deletes records at once, because the broker's clock is ahead by more than retention.ms.

// lossDetector finds partitions that no longer have records which they acknowledged. The sink's mutex guards
// its state, and its methods take that unless they say otherwise.
type lossDetector struct {
	mu       *sync.Mutex // the sink's
	client   *client.Client
	reader   *dedup.Reader
	limiter  *logLimiter
	topics   topicMap
	progress *progress
	holds    *lossHolds

	lost     map[Partition]int64              // see Lost
	deleted  []string                         // see Status.Deleted; it is replaced, never modified
	atStart  map[client.Partition]dedup.Write // see dedup.Tail.Anchors
	suspects map[Partition]suspected
	doubts   chan struct{} // tells run of new suspects

}

// forgetCluster forgets what counts records of a cluster that another one has taken the place of. There it would
// look like a loss. The mutex is held.
func (k *Kafka) forgetCluster() {
	k.predecessorsWrote, k.losses.lost, k.losses.suspects, k.losses.atStart, k.progress.readEnds = false, nil, nil, nil, nil
	clear(k.progress.registered)
	k.replay.stale = true
	k.namedCluster = "" // until the next look
	for _, t := range k.topics {
		t.epochs = nil
		for _, l := range t.lanes {
			l.written, l.looked, l.shared, l.spans, l.readBack = written{}, written{}, false, nil, nil
		}
	}
	k.lossHolds.moved = true
	k.lossHolds.applyAll()
}

// gone stands for the offset of a partition that does not exist any more: the topic was created again with
// fewer partitions. Nothing waits for such a partition.
const gone = dedup.Gone

// onLost records that a partition has lost records, and the offset from which the next relay has to scan it.
// The mutex is held.
func (d *lossDetector) onLost(p Partition, offset int64) {
	d.limiter.log("lost", zap.WarnLevel, "partition has lost acknowledged records",
		zap.String("topic", p.Topic), zap.Int32("partition", p.Number), zap.Int64("had_up_to", d.progress.registered[p]), zap.Int64("ends_at", offset))
	if d.lost == nil {
		d.lost = make(map[Partition]int64)
	}
	d.lost[p] = offset
	d.holds.add(p.Topic)
	if t := d.topics[p.Topic]; t != nil && len(t.lanes) > 0 {
		d.holds.apply(t)
	}
	delete(d.suspects, p)
	if l := d.topics.lane(p); l != nil {
		l.written, l.looked, l.readBack = written{}, written{}, nil
	}
	delete(d.atStart, p)
	delete(d.progress.readWrites, p)
	if offset == gone {
		delete(d.progress.strays, p)
	} else {
		d.progress.strays[p] = true // the stored offset is lowered
	}
	if _, replaying := d.progress.readEnds[p]; replaying {
		d.progress.readEnds[p] = offset
	}
	for l := range d.progress.ackedLanes { // lanes from before the topic was created again are among them
		if l.partition == p.Number && l.topic.name == p.Topic {
			l.spans = l.spans[:0]
		}
	}
}

// onTruncated is onLost for a partition whose present end is known, or that is gone. The mutex is held.
func (d *lossDetector) onTruncated(p Partition, end int64) {
	d.onLost(p, end)
	if d.progress.registered[p] = end; end == gone {
		delete(d.progress.registered, p)
	}
}

// lostWithin bounds the look at the other partitions.
const lostWithin = 3 * dedup.MetadataGrace

// FindLost looks whether the other partitions of topics that have lost records lack theirs, too: those may
// get no record for long. It reports whether there is anything for Lost.
func (k *Kafka) FindLost(ctx context.Context) bool {
	k.mu.Lock()
	if len(k.losses.lost) == 0 {
		k.mu.Unlock()
		return false
	}
	topics, had := make(map[string]bool), make(map[Partition]int64)
	for p := range k.losses.lost {
		topics[p.Topic] = true
	}
	for p, end := range k.progress.registered {
		if topics[p.Topic] {
			had[p] = end
		}
	}
	k.mu.Unlock()
	defer k.disconnect()
	k.losses.compareEnds(ctx, had)
	return true
}

// Lost gives the partitions that were found since the last call, and asks nothing. Until then Progress gives
// no offsets: those could hide the loss from the next relay. The offset of a partition that is not there any
// more is negative, and so it is for Recover.
func (k *Kafka) Lost() map[Partition]int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	lost := k.losses.lost
	k.losses.lost = nil
	return lost
}

// run finds the losses that no acknowledgement shows: the partition is idle, or other producers have filled it
// beyond its old end.
func (d *lossDetector) run(ctx context.Context, interval time.Duration) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-d.doubts:
			d.client.CloseIdle() // one may lead to where the record was written, and should not have been
			d.verifyBatches(ctx, nil)
		case <-time.After(retry.Jittered(interval)):
			d.checkEnds(ctx)
		}
	}
}

// LookAtEnds looks once whether the partitions still have what they have acknowledged. Lost gives what it finds.
func (k *Kafka) LookAtEnds(ctx context.Context) {
	defer k.disconnect()
	k.losses.checkEnds(ctx)
}

// checkEnds checks the end offsets and the last batches of up to endsAtOnce partitions.
func (d *lossDetector) checkEnds(ctx context.Context) {
	had := make(map[Partition]int64)
	d.mu.Lock()
	for p, end := range d.progress.registered { // in random order, so each check samples others
		if end > 0 && len(had) < endsAtOnce {
			had[p] = end
		}
	}
	d.mu.Unlock()
	d.verifyBatches(ctx, d.compareEnds(ctx, withFirst(had)))
}

// withFirst adds the first partition of each topic. It tells a topic that was made again with fewer partitions from a deleted one.
func withFirst(had map[Partition]int64) map[Partition]int64 {
	all := maps.Clone(had)
	for p := range had {
		first := Partition{Topic: p.Topic, Number: 0}
		all[first] = had[first]
	}
	return all
}

// endsAtOnce bounds the partitions of one look.
const endsAtOnce = 10_000

// compareEnds records the partitions that end before their offsets in had. It returns the bounds of all
// partitions that respond.
func (d *lossDetector) compareEnds(ctx context.Context, had map[Partition]int64) map[client.Partition]client.Bounds {
	ctx, cancel := context.WithTimeout(ctx, lostWithin)
	defer cancel()
	ends, err := d.reader.CheckEnds(ctx, had)
	d.mu.Lock()
	defer d.mu.Unlock()
	if err != nil {
		return nil
	}
	d.updateDeleted(ends.Deleted, ends.Bounds)
	for p, at := range ends.Lost {
		switch {
		case d.progress.registered[p] != had[p]: // an acknowledgement is newer than this result
		case at == gone:
			d.onTruncated(p, gone)
		default:
			d.onTruncated(p, ends.Bounds[p].Last)
		}
	}
	return ends.Bounds
}
