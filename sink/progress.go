package sink

import (
	"context"
	"slices"

	"github.com/walpost/walpost/internal/kafka/dedup"
)

// span is a range of a partition's acknowledged records, which begins where the previous span ends. A partition need
// not be in commit order: when partitions are added, the queues of several are merged.
type span struct {
	end      int64  // the offset after the last record
	oldest   uint64 // the lowest Tag.Commit of the records, or zero if there may be others among them
	newest   uint64 // the highest Tag.Commit
	producer int64  // the id under which the last record was written
}

// maxSpans bounds what a lane remembers between two calls of Progress.
const maxSpans = 16

// progress tracks the offsets from which the next relay has to scan each partition. The sink's mutex
// guards it.
type progress struct {
	register func(context.Context, map[Partition]int64) error // Recovery.Register; nil: no offsets are stored

	registered map[Partition]int64 // the partitions in the checkpoint, each with its last known end
	readEnds   map[Partition]int64 // the ends that the deduplication scan found, until the replay is settled
	inherited  []Partition         // see Foreign
	ackedLanes map[*lane]struct{}  // lanes that have spans

	cut uint64 // see Cut
	// readWrites are the last own writes before readEnds.
	readWrites map[Partition]dedup.Write
	// strays are the partitions that may have records which belong to no span, until a span follows those records.
	strays map[Partition]bool
	// withoutID is the position after the newest record without an event id, or zero once Progress has passed that record.
	withoutID uint64
}

func newProgress() progress {
	return progress{registered: make(map[Partition]int64), ackedLanes: make(map[*lane]struct{}), strays: make(map[Partition]bool)}
}

// begin takes the result of a deduplication scan. ends are those of the partitions that the checkpoint has.
func (p *progress) begin(ends map[Partition]int64, tail *dedup.Tail) {
	p.readEnds = ends
	p.readWrites = tail.OwnWrites()
	p.inherited = nil
	p.ackedLanes = make(map[*lane]struct{})
	p.strays = tail.Unread()
	p.cut = 0
	p.withoutID = 0
}

// Cut announces that the next call of Progress will be for a position just after the transaction with this Tag.Commit.
// Each lane then notes its offset at that position, even in the middle of a batch.
func (k *Kafka) Cut(commit uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.progress.cut = commit
}

// onAcked remembers a batch that was stored at offset. The batch must still be at the head of the lane's queue.
func (p *progress) onAcked(l *lane, b *batch, offset int64) {
	if p.register == nil {
		return
	}
	rest := span{end: offset + int64(b.n), oldest: b.oldest, newest: b.newest, producer: l.producer.id}
	if b.oldest <= p.cut && p.cut < b.newest {
		var before span
		before, rest = splitAtCut(l.queue.first(), offset, rest, p.cut)
		if before.end > offset {
			p.add(l, before)
		}
	}
	p.add(l, rest)
}

// splitAtCut splits a batch's span at its first record after the cut. The records begin at c and at offset.
func splitAtCut(c cursor, offset int64, whole span, cut uint64) (before, after span) {
	before = span{end: offset, oldest: whole.oldest, producer: whole.producer}
	after = whole
	after.oldest = whole.newest
	for at := offset; at < whole.end; at++ {
		m, _ := c.next()
		if m.tag.Commit <= cut && at == before.end {
			before.end++
			before.newest = max(before.newest, m.tag.Commit)
		} else {
			after.oldest = min(after.oldest, m.tag.Commit)
		}
	}
	return before, after
}

// add appends a span to those of a lane, whose newest commits ascend.
func (p *progress) add(l *lane, s span) {
	p.ackedLanes[l] = struct{}{}
	if len(p.strays) > 0 && p.strays[l.at()] {
		delete(p.strays, l.at())
		s.oldest = 0
	}
	last := len(l.spans) - 1
	if last >= 0 && l.spans[last].newest >= s.newest {
		l.spans[last] = joined(l.spans[last], s)
		return
	}
	if len(l.spans) == maxSpans {
		l.spans = joinNearest(l.spans, p.cut)
	}
	l.spans = append(l.spans, s)
}

// joined returns the span of two adjacent ones.
func joined(first, second span) span {
	second.oldest = min(first.oldest, second.oldest)
	second.newest = max(first.newest, second.newest)
	return second
}

// joinNearest joins the two adjacent spans with the fewest records, unless the cut is between them. The others stay
// evenly spread, so that Progress finds an end shortly before any position.
func joinNearest(spans []span, cut uint64) []span {
	nearest := 0
	for i := 1; i < len(spans)-1; i++ {
		if spans[i].newest <= cut && cut < spans[i+1].newest {
			continue
		}
		if nearest == 0 || spans[i+1].end-spans[i-1].end < spans[nearest+1].end-spans[nearest-1].end {
			nearest = i
		}
	}
	spans[nearest+1] = joined(spans[nearest], spans[nearest+1])
	return slices.Delete(spans, nearest, nearest+1)
}

// Progress is what the sink knows about Kafka at a position, for the checkpoint.
type Progress struct {
	// Grown has the partitions whose offsets have grown since the last call. Every record below an offset belongs to a
	// transaction before the position.
	Grown map[Partition]int64
	// Writes has this installation's last record below each offset in Grown, where that is known.
	Writes map[Partition]dedup.Write
	// Exact reports that no event of a transaction before the position lies at or after a partition's latest offset.
	Exact bool
	// Unrecognizable reports that a deduplication scan would miss some records since the previous position, for lack of an
	// ACL or an event id.
	Unrecognizable bool
}

// Progress returns the offsets at a position. All records with a Tag.Commit below settled must be settled.
func (k *Kafka) Progress(settled uint64) Progress {
	k.mu.Lock()
	defer k.mu.Unlock()
	result := Progress{Unrecognizable: k.progress.withoutID > 0 || len(k.readACLs.unreadable) > 0}
	if settled >= k.progress.withoutID {
		k.progress.withoutID = 0
	}
	if len(k.losses.lost) > 0 {
		return result // see Lost
	}
	result.Grown = make(map[Partition]int64)
	result.Writes = make(map[Partition]dedup.Write)
	if k.replay.isSettled(settled) {
		k.passScanned(&result)
	}
	result.Exact = len(k.progress.strays) == 0 && k.replay.isExactAt(settled)
	for l := range k.progress.ackedLanes {
		if !k.isOffsetHeld(l) {
			passSpans(l, settled, &result)
		}
		if len(l.spans) == 0 {
			delete(k.progress.ackedLanes, l)
		}
		if slices.ContainsFunc(l.spans, func(s span) bool { return s.oldest < settled }) {
			result.Exact = false
		}
	}
	return result
}

// passScanned adds the ends that the deduplication scan has found. The mutex is held.
func (k *Kafka) passScanned(to *Progress) {
	unknown := k.session.producers.unknown
	k.session.onEndsReported()
	for p, end := range k.progress.readEnds {
		if unknown && k.topics[p.Topic] == nil {
			k.progress.inherited = append(k.progress.inherited, p)
			continue
		}
		to.Grown[p] = end
		if write, known := k.progress.readWrites[p]; known {
			to.Writes[p] = write
		}
	}
	k.progress.readEnds = nil
	k.progress.readWrites = nil
}

// isOffsetHeld reports whether a successor must find records below a lane's spans: those that were released or are in
// doubt, or scanned ones, which can be newer than a replayed event if the topic has grown. The mutex is held.
func (k *Kafka) isOffsetHeld(l *lane) bool {
	_, replaying := k.progress.readEnds[l.at()]
	return replaying || l.topic.name == k.quarantine.releasing || l.doubt != nil
}

// passSpans moves a lane's settled spans into the result.
func passSpans(l *lane, settled uint64, to *Progress) {
	passed := 0
	for ; passed < len(l.spans) && l.spans[passed].newest < settled; passed++ {
		s := l.spans[passed]
		if s.end > to.Grown[l.at()] {
			to.Grown[l.at()] = s.end
			to.Writes[l.at()] = dedup.Write{Offset: s.end - 1, ProducerID: s.producer}
		}
	}
	l.spans = slices.Delete(l.spans, 0, passed)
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
