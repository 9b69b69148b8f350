package sink

import (
	"context"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// A partition that ends where it should can have other records than it had acknowledged: the topic was made
// anew, and others have filled it; or another cluster had answered in the place of this one. The last batch of
// ours tells. It has to be there, with our producer id.

// written is the last batch that a partition has acknowledged.
type written struct {
	offset   int64
	producer int64
	known    bool
}

// wrote notes a batch that was acknowledged. The mutex is held.
func (k *Kafka) wrote(l *lane, offset int64) {
	l.written = written{offset, l.producer.id, l.producer.id >= 0}
	if l.looked = k.lookFor(Partition{l.topic.name, l.partition}); !l.looked.known {
		l.looked = l.written
	}
}

// lookFor gives the batch of ours that a partition has to have. Before the first one since the start it is that of a
// predecessor, or the end of the empty transaction that has fenced it off. The mutex is held.
func (k *Kafka) lookFor(p Partition) written {
	if l := k.topics.lane(p); l != nil && l.looked.known {
		return l.looked
	}
	w, known := k.atStart[p]
	return written{w.Offset, w.ProducerID, known}
}

// suspected is one after which the broker did not know our sequence any more, or we have begun a new one.
type suspected struct {
	written
	found int // how often it was there since
}

// writtenAtOnce bounds how many partitions of others' topics are read in one look.
const writtenAtOnce = 200

// suspect makes the watcher look for the last batch of a lane. The mutex is held.
func (k *Kafka) suspect(l *lane) {
	p := Partition{l.topic.name, l.partition}
	if _, waits := k.suspects[p]; waits || !l.written.known {
		return
	}
	if k.suspects == nil {
		k.suspects = make(map[Partition]suspected)
	}
	k.suspects[p] = suspected{written: l.written}
	signal(k.doubts)
}

// lookWritten looks for batches of ours in the partitions with these ends, where others write, too, and for
// those that are suspected to be missing.
func (k *Kafka) lookWritten(ctx context.Context, ends map[client.Partition]client.Bounds) {
	ctx, cancel := context.WithTimeout(ctx, lostWithin)
	defer cancel()
	type look struct {
		Partition
		written
		leader  int32
		next    written // is looked for the next time
		suspect bool
	}
	var list []look
	k.mu.Lock()
	for p, s := range k.suspects {
		list = append(list, look{Partition: p, written: s.written, leader: -1, suspect: true})
	}
	for p, b := range ends {
		if len(list) >= writtenAtOnce {
			break
		}
		shared, at := b.Last > k.progress.registered[p], k.lookFor(p)
		next := at
		if l := k.topics.lane(p); l != nil {
			l.shared = l.shared || shared
			if shared = l.shared; l.written.known {
				next = l.written
			}
			if at.offset < b.First { // it went by retention
				at, l.looked = next, next
			}
		}
		if shared && at.known && at.offset >= b.First {
			list = append(list, look{Partition: p, written: at, leader: b.Leader, next: next})
		}
	}
	k.mu.Unlock()
	for _, at := range list {
		there, end, err := k.dedup.HasWrite(ctx, at.Partition, at.leader, dedup.Write{Offset: at.offset, ProducerID: at.producer})
		if err != nil {
			k.log.Debug("not known whether our last batch is there", zap.String("topic", at.Topic), zap.Int32("partition", at.Number), zap.Error(err))
			continue // a later look tells
		}
		k.mu.Lock()
		k.looked(at.Partition, at.written, at.next, at.suspect, there, end)
		k.mu.Unlock()
	}
}

// looked takes the result of a look for our last batch in a partition. The mutex is held.
func (k *Kafka) looked(p Partition, was, next written, suspect, there bool, end int64) {
	s, waits := k.suspects[p]
	l := k.topics.lane(p)
	switch {
	case suspect && !waits, !suspect && k.lookFor(p) != was:
		// the loss was found meanwhile
	case !there:
		k.log.Error("a batch that a partition has acknowledged is not there", zap.String("topic", p.Topic), zap.Int32("partition", p.Number), zap.Int64("offset", was.offset))
		k.noteLost(p, end)
	case !suspect:
		if l != nil {
			l.looked = next
		}
	default:
		if s.found++; s.found > 1 { // another connection has answered
			delete(k.suspects, p)
		} else {
			k.suspects[p] = s
		}
	}
}
