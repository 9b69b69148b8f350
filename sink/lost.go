package sink

import (
	"context"
	"maps"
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
//   - A partition has grown past its old end again, and the topic id does not show it (unclean election, Kafka before
//     2.8, a topic first written seconds ago), while no relay ran, or one that may not read the topic or has no fence.
//   - Exactly one record was lost while no relay ran, and the fence's marker takes its offset, where the relay may not
//     read the topic or is killed in its first second.
//   - The lost records were written only by "walpost replay".
//   - The relay is killed, or loses PostgreSQL, before it has recorded the loss or the backfill that wrote the records.
//   - Retention deletes records at once, because the broker's clock is ahead by more than retention.ms.

// forgetCluster forgets what counts records of a cluster that another one has taken the place of. There it would
// look like a loss. The mutex is held.
func (k *Kafka) forgetCluster() {
	k.predecessorsWrote, k.lost, k.suspects, k.atStart, k.progress.readEnds = false, nil, nil, nil, nil
	clear(k.progress.registered)
	k.namedCluster = "" // until the next look
	for _, t := range k.topics {
		t.epochs = nil
		for _, l := range t.lanes {
			l.written, l.looked, l.shared, l.batchEnds = written{}, written{}, false, nil
		}
	}
	k.waiting.moved = true
	k.applyWaits()
}

// gone stands for the offset of a partition that does not exist any more: the topic was created again with
// fewer partitions. Nothing waits for such a partition.
const gone = dedup.Gone

// noteLost notes that a partition lacks records, with the offset from which the next relay has to read it.
// The mutex is held.
func (k *Kafka) noteLost(p Partition, offset int64) {
	k.limiter.log("lost", zap.WarnLevel, "partition lacks records that it had acknowledged",
		zap.String("topic", p.Topic), zap.Int32("partition", p.Number), zap.Int64("had_up_to", k.progress.registered[p]), zap.Int64("ends_at", offset))
	if k.lost == nil {
		k.lost = make(map[Partition]int64)
	}
	k.lost[p] = offset
	k.waiting.add(p.Topic)
	if t := k.topics[p.Topic]; t != nil && len(t.lanes) > 0 {
		k.applyWait(t)
	}
	delete(k.suspects, p)
	if l := k.topics.lane(p); l != nil {
		l.written, l.looked = written{}, written{}
	}
	delete(k.atStart, p)
	if _, replaying := k.progress.readEnds[p]; replaying {
		k.progress.readEnds[p] = offset
	}
	for l := range k.progress.ackedLanes { // lanes from before the topic was created again are among them
		if l.partition == p.Number && l.topic.name == p.Topic {
			l.batchEnds = l.batchEnds[:0]
		}
	}
}

// noteShortened is noteLost for a partition whose present end is known, or that is gone. The mutex is held.
func (k *Kafka) noteShortened(p Partition, end int64) {
	k.noteLost(p, end)
	if k.progress.registered[p] = end; end == gone {
		delete(k.progress.registered, p)
	}
}

// lostWithin bounds the look at the other partitions.
const lostWithin = 3 * dedup.MetadataGrace

// FindLost looks whether the other partitions of topics that have lost records lack theirs, too: those may
// get no record for long. It reports whether there is anything for Lost.
func (k *Kafka) FindLost(ctx context.Context) bool {
	k.mu.Lock()
	if len(k.lost) == 0 {
		k.mu.Unlock()
		return false
	}
	topics, had := make(map[string]bool), make(map[Partition]int64)
	for p := range k.lost {
		topics[p.Topic] = true
	}
	for p, end := range k.progress.registered {
		if topics[p.Topic] {
			had[p] = end
		}
	}
	k.mu.Unlock()
	k.compare(ctx, had)
	return true
}

// Lost gives the partitions that were found since the last call, and asks nothing. Until then Progress gives
// no offsets: those could hide the loss from the next relay. The offset of a partition that is not there any
// more is negative, and so it is for Recover.
func (k *Kafka) Lost() map[Partition]int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	lost := k.lost
	k.lost = nil
	return lost
}

// watchEnds finds what Kafka has lost where no new record tells: a partition gets none now, or others
// write there, too, and its end has grown beyond ours again.
func (k *Kafka) watchEnds(ctx context.Context) error {
	for {
		regular := time.NewTimer(retry.Jittered(k.timing.ends))
		select {
		case <-ctx.Done():
			regular.Stop()
			return nil
		case <-k.doubts:
			regular.Stop()
			k.client.CloseIdle() // one may lead to where the record was written, and should not have been
			k.lookWritten(ctx, nil)
		case <-regular.C:
			k.LookAtEnds(ctx)
		}
	}
}

// LookAtEnds looks once whether the partitions still have what they have acknowledged. Lost gives what it finds.
func (k *Kafka) LookAtEnds(ctx context.Context) {
	defer k.disconnect()
	had := make(map[Partition]int64)
	k.mu.Lock()
	for p, end := range k.progress.registered { // in no order: of many, others each time
		if end > 0 && len(had) < endsAtOnce {
			had[p] = end
		}
	}
	k.mu.Unlock()
	k.lookWritten(ctx, k.compare(ctx, withFirst(had)))
}

// withFirst adds the first partition of each topic. It tells a topic that was made again with fewer partitions from a deleted one.
func withFirst(had map[Partition]int64) map[Partition]int64 {
	all := maps.Clone(had)
	for p := range had {
		first := Partition{p.Topic, 0}
		all[first] = had[first]
	}
	return all
}

// endsAtOnce bounds the partitions of one look.
const endsAtOnce = 10_000

// compare notes which partitions lack records that they had, and gives the ends of those that answer.
func (k *Kafka) compare(ctx context.Context, had map[Partition]int64) map[client.Partition]client.Bounds {
	defer k.disconnect()
	ctx, cancel := context.WithTimeout(ctx, lostWithin)
	defer cancel()
	ends, err := k.dedup.CheckEnds(ctx, rekey[client.Partition](had))
	k.mu.Lock()
	defer k.mu.Unlock()
	if err != nil {
		return nil
	}
	k.noteDeleted(ends.Deleted, ends.Bounds)
	for p, at := range ends.Lost {
		switch {
		case k.progress.registered[p] != had[p]: // a new record has told
		case at == gone:
			k.noteShortened(p, gone)
		default:
			k.noteShortened(p, ends.Bounds[p].Last)
		}
	}
	return ends.Bounds
}

// Lacks looks once whether the partitions still reach up to their offsets, and gives one that does not; nil: all do. It is
// for commands, and needs no Run; see CloseIdle. A DeliveryError names a partition that does not tell. A topic that does not exist is left out,
// and so is what we have no right to.
func (k *Kafka) Lacks(ctx context.Context, had map[Partition]int64) (*Partition, error) {
	truncated, err := k.client.FindTruncated(ctx, rekey[client.Partition](had))
	return (*Partition)(truncated), exportError(err)
}
