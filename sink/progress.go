package sink

import (
	"context"
	"slices"
)

// batchEnd is the offset after an acked batch, with the newest Tag.Commit of all records
// before it that are not passed. It need not be that of the batch: when partitions
// are added, what several of them had queued comes together in one.
type batchEnd struct {
	offset int64
	commit uint64
}

// maxBatchEnds bounds what a lane remembers between two calls of Progress. Beyond
// it, two become one: less exact, never wrong.
const maxBatchEnds = 16

// progress tracks the offsets from which the next relay has to scan each partition. The sink's mutex
// guards it.
type progress struct {
	register func(context.Context, map[Partition]int64) error // Recovery.Register; nil: no offsets are stored

	registered map[Partition]int64 // the partitions in the checkpoint, each with its last known end
	readEnds   map[Partition]int64 // the ends that the deduplication scan found, until the replay is settled
	inherited  []Partition         // see Foreign
	ackedLanes map[*lane]struct{}  // lanes that have batchEnds
}

func newProgress() progress {
	return progress{registered: make(map[Partition]int64), ackedLanes: make(map[*lane]struct{})}
}

// onAcked remembers the end of an acknowledged batch for Progress.
func (p *progress) onAcked(l *lane, offset int64, commit uint64) {
	if p.register == nil {
		return
	}
	p.ackedLanes[l] = struct{}{}
	if n := len(l.batchEnds); n > 0 && l.batchEnds[n-1].commit >= commit {
		l.batchEnds[n-1].offset = offset
		return
	}
	if len(l.batchEnds) == maxBatchEnds {
		l.batchEnds = withoutNearest(l.batchEnds)
	}
	l.batchEnds = append(l.batchEnds, batchEnd{offset, commit})
}

// withoutNearest forgets the end whose neighbours are nearest to each other, so that the others stay evenly spread.
// The settled transactions can be some batches behind, as while events go into quarantine. Progress then
// finds an end shortly before them, and a successor reads little again.
func withoutNearest(ends []batchEnd) []batchEnd {
	nearest := 1
	for i := 2; i < len(ends)-1; i++ {
		if ends[i+1].offset-ends[i-1].offset < ends[nearest+1].offset-ends[nearest-1].offset {
			nearest = i
		}
	}
	return slices.Delete(ends, nearest, nearest+1)
}

// Progress returns, for the partitions where it has grown since the last call,
// the offset below which every record belongs to a transaction that is settled:
// one with a Tag.Commit below settled.
func (k *Kafka) Progress(settled uint64) map[Partition]int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.losses.lost) > 0 {
		return nil // see Lost
	}
	grown := make(map[Partition]int64)
	if k.replay.isSettled(settled) {
		// What was there when we began belongs to transactions before that point. Where some
		// of it is to be named, our successor must still find it.
		unknown := k.session.producers.unknown
		k.session.onEndsReported()
		for p, end := range k.progress.readEnds {
			if unknown && k.topics[p.Topic] == nil {
				k.progress.inherited = append(k.progress.inherited, p)
			} else {
				grown[p] = end
			}
		}
		k.progress.readEnds = nil
	}
	for l := range k.progress.ackedLanes {
		if l.topic.name == k.quarantine.releasing || l.doubt != nil {
			continue // if we are killed now, our successor must find what was released, or may be there
		}
		if _, replaying := k.progress.readEnds[Partition{Topic: l.topic.name, Number: l.partition}]; replaying {
			// A replayed event can stand after one of a later transaction that the
			// predecessor had written, if the topic has grown since. If we are killed
			// now, our successor must still find both.
			continue
		}
		passed := 0
		for passed < len(l.batchEnds) && l.batchEnds[passed].commit < settled {
			p := Partition{Topic: l.topic.name, Number: l.partition}
			grown[p] = max(grown[p], l.batchEnds[passed].offset)
			passed++
		}
		l.batchEnds = append(l.batchEnds[:0], l.batchEnds[passed:]...)
		if len(l.batchEnds) == 0 {
			delete(k.progress.ackedLanes, l)
		}
	}
	return grown
}

// ScanSettled reports whether all records from before Recover are known to have a Tag.Commit below settled. A successor
// that begins there may get this sink's LimitBytes as its Recovery.InFlightBytes.
func (k *Kafka) ScanSettled(settled uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.replay.isSettled(settled)
}

// Foreign gives the partitions that were read because another tool may have left events there, and of whose
// topics no event has come: they may be other services'. The caller forgets them before it makes anything else
// durable. Should an event come, its partition is registered like a new one.
func (k *Kafka) Foreign() (list []Partition) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, p := range k.progress.inherited {
		if k.topics[p.Topic] == nil {
			delete(k.progress.registered, p)
			list = append(list, p)
		}
	}
	k.progress.inherited = nil
	return list
}

// mayWrite reports whether the next relay would know that this one has written to the partition.
func (p *progress) mayWrite(l *lane) bool {
	_, known := p.registered[Partition{Topic: l.topic.name, Number: l.partition}]
	return p.register == nil || known
}

// knownEnds returns the ends of a topic's partitions that had records, including partitions that the topic
// no longer has.
func (p *progress) knownEnds(t *topic) map[Partition]int64 {
	had := make(map[Partition]int64)
	for at := (Partition{Topic: t.name}); ; at.Number++ {
		end, known := p.registered[at]
		if !known && int(at.Number) >= len(t.lanes) {
			return had
		}
		if end > 0 {
			had[at] = end
		}
	}
}
