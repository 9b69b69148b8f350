package sink

import (
	"context"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// A partition that ends where it should can have other records than it had acknowledged: the topic was made
// anew, and others have filled it; or another cluster had answered in the place of this one. The last batch of
// ours tells. It has to be there, with our producer id and its sequence number.

// written is the last batch that a partition has acknowledged.
type written struct {
	dedup.Write
	known bool
}

// onAcked remembers an acknowledged batch. The mutex is held.
func (d *lossDetector) onAcked(l *lane, offset int64) {
	l.written = written{dedup.Write{Offset: offset, ProducerID: l.producer.id, Sequence: l.seq, Numbered: true}, l.producer.id >= 0}
	if l.looked = d.expectedBatch(Partition{Topic: l.topic.name, Number: l.partition}); !l.looked.known {
		l.looked = l.written
	}
}

// expectedBatch returns a batch that the partition must still have. Until this relay has written there, that is
// the partition's anchor from the deduplication scan. The mutex is held.
func (d *lossDetector) expectedBatch(p Partition) written {
	if l := d.topics.lane(p); l != nil && l.looked.known {
		return l.looked
	}
	w, known := d.atStart[p]
	return written{w, known}
}

// suspected is one after which the broker did not know our sequence any more, or we have begun a new one.
type suspected struct {
	written
	found int // how often it was there since
}

// writtenAtOnce bounds how many partitions of others' topics are read in one look.
const writtenAtOnce = 200

// suspect makes run verify a lane's last batch. The mutex is held.
func (d *lossDetector) suspect(l *lane) {
	p := Partition{Topic: l.topic.name, Number: l.partition}
	if _, waits := d.suspects[p]; waits || !l.written.known {
		return
	}
	if d.suspects == nil {
		d.suspects = make(map[Partition]suspected)
	}
	d.suspects[p] = suspected{written: l.written}
	signal(d.doubts)
}

// verifyBatches fetches the suspected batches, and the expected and the newest ones of those partitions in ends that
// other producers write too.
func (d *lossDetector) verifyBatches(ctx context.Context, ends map[client.Partition]client.Bounds) {
	ctx, cancel := context.WithTimeout(ctx, lostWithin)
	defer cancel()
	type look struct {
		Partition
		written
		leader  int32
		next    written // the newest batch, which takes the place of written if both are there
		suspect bool
	}
	var list []look
	d.mu.Lock()
	for p, s := range d.suspects {
		list = append(list, look{Partition: p, written: s.written, leader: -1, suspect: true})
	}
	for p, b := range ends {
		if len(list) >= writtenAtOnce {
			break
		}
		shared, at := b.Last > d.progress.registered[p], d.expectedBatch(p)
		next := at
		if l := d.topics.lane(p); l != nil {
			l.shared = l.shared || shared
			if shared = l.shared; l.written.known {
				next = l.written
			}
			if at.Offset < b.First { // it went by retention
				at, l.looked = next, next
			}
		}
		if shared && at.known && at.Offset >= b.First {
			list = append(list, look{Partition: p, written: at, leader: b.Leader, next: next})
		}
	}
	d.mu.Unlock()
	for _, at := range list {
		there, end, err := d.reader.HasWrite(ctx, at.Partition, at.leader, at.Write)
		if there && at.next.known && at.next != at.written { // a truncation can spare the older batch
			there, end, err = d.reader.HasWrite(ctx, at.Partition, at.leader, at.next.Write)
		}
		if err != nil {
			d.limiter.logger.Debug("cannot verify that the partition still has the last acknowledged batch", zap.String("topic", at.Topic), zap.Int32("partition", at.Number), zap.Error(err))
			continue // a later look tells
		}
		d.mu.Lock()
		d.onVerified(at.Partition, at.written, at.next, at.suspect, there, end)
		d.mu.Unlock()
	}
}

// onVerified takes the result of fetching one batch. The mutex is held.
func (d *lossDetector) onVerified(p Partition, was, next written, suspect, there bool, end int64) {
	s, waits := d.suspects[p]
	l := d.topics.lane(p)
	switch {
	case suspect && !waits, !suspect && d.expectedBatch(p) != was:
		// the loss was found meanwhile
	case !there:
		d.limiter.logger.Error("an acknowledged batch is missing from its partition", zap.String("topic", p.Topic), zap.Int32("partition", p.Number), zap.Int64("offset", was.Offset))
		d.onLost(p, end)
	case !suspect:
		if l != nil {
			l.looked = next
		}
	default:
		if s.found++; s.found > 1 { // another connection has answered
			delete(d.suspects, p)
		} else {
			d.suspects[p] = s
		}
	}
}
