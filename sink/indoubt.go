package sink

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// inDoubt tracks a partition's records that were quarantined while the outcome of their batch was unknown.
// Kafka may have stored them, so Stored searches the partition before they are released.
type inDoubt struct {
	from      int64                   // they cannot be before this offset
	open      map[dedup.Digest]uint64 // the unresolved records, each with its key's group
	topicLost bool                    // another partition of the topic has certainly lost records
	read      bool                    // the partition has been scanned into stored
	stored    *dedup.Index
}

// markInDoubt records that Kafka may have stored a record which is being quarantined. The mutex is held.
func (k *Kafka) markInDoubt(l *lane, r *Record, h *dedup.Hasher) {
	k.progress.strays[l.at()] = true
	k.quarantine.markInDoubt(l, r, h, k.progress.registered[l.at()])
}

// markInDoubt records that r was in a batch that Kafka may have stored at or after the offset from.
func (q *quarantine) markInDoubt(l *lane, r *Record, h *dedup.Hasher, from int64) {
	if before := l.doubt; before == nil {
		l.doubt = &inDoubt{from: from, open: make(map[dedup.Digest]uint64)}
	} else { // a scan that has already begun may miss r, so its result must not count
		l.doubt = &inDoubt{from: before.from, open: before.open, topicLost: before.topicLost && !before.read}
	}
	if r.content().HasID() {
		l.doubt.open[h.Sum(r.content())] = q.name(r.Topic, r.Key, false)
	}
}

// pruneInDoubt forgets the records that have left the quarantine, as when an operator has discarded them.
func (q *quarantine) pruneInDoubt(t *topic) {
	if t == nil || q.heldTopic(t.name) {
		return
	}
	for _, l := range t.lanes {
		if l.doubt == nil {
			continue
		}
		maps.DeleteFunc(l.doubt.open, func(_ dedup.Digest, key uint64) bool {
			_, held := q.groups[key]
			return !held
		})
		if len(l.doubt.open) == 0 {
			l.doubt = nil
		}
	}
	maps.DeleteFunc(t.overtaken, func(_ dedup.Digest, key uint64) bool {
		_, held := q.groups[key]
		return !held
	})
}

// laneInDoubt returns the partition that may have a record, or nil. That is not its key's partition if
// partitions were added since.
func (t *topic) laneInDoubt(c dedup.Digest) *lane {
	for _, l := range t.lanes {
		if l.doubt != nil {
			if _, open := l.doubt.open[c]; open {
				return l
			}
		}
	}
	return nil
}

// Stored reports which records are in Kafka already, before they are released from the quarantine. It gives
// the same answer until Resolved is called, because a successor must find them until that is durable. Once a
// record is missing, the later ones of its key count as missing too: compaction may have removed only the older
// one, and the newest must come last.
func (k *Kafka) Stored(ctx context.Context, list []*Record) ([]bool, error) {
	there := make([]bool, len(list))
	k.mu.Lock()
	defer k.mu.Unlock()
	t := k.topics[list[0].Topic]
	if t == nil || !slices.ContainsFunc(t.lanes, func(l *lane) bool { return l.doubt != nil }) {
		return there, nil
	}
	h, found, missing := dedup.NewHasher(), make(map[dedup.Digest]bool), make(map[uint64]bool)
	for i, r := range list {
		c, key := h.Sum(r.content()), k.quarantine.name(r.Topic, r.Key, false)
		l := t.laneInDoubt(c)
		if l == nil {
			missing[key] = true
			continue
		}
		doubt := l.doubt // the lane's field can change while scanInDoubt has released the mutex
		if !doubt.read {
			if err := cmp.Or(t.refusal(k.contact.outage, nil), l.refusal()); err != nil {
				return nil, err // a blocked partition cannot be read either
			}
			if err := k.scanInDoubt(ctx, l); err != nil {
				return nil, err
			}
		}
		_, overtaken := t.overtaken[c]
		if overtaken || missing[key] || !doubt.stored.Has(c) {
			missing[key] = true
			continue
		}
		there[i], found[c] = true, true
	}
	t.overtake(missing, found)
	return there, nil
}

// overtake resolves the records of some keys, except those in found, because older records of these keys are
// about to be sent. Any copies in Kafka will precede those, so they must not count if the records are in doubt again.
func (t *topic) overtake(keys map[uint64]bool, found map[dedup.Digest]bool) {
	for _, l := range t.lanes {
		d := l.doubt
		if d == nil {
			continue
		}
		maps.DeleteFunc(d.open, func(c dedup.Digest, key uint64) bool {
			if !keys[key] || found[c] {
				return false
			}
			if !d.read || d.stored.Has(c) {
				if t.overtaken == nil {
					t.overtaken = make(map[dedup.Digest]uint64)
				}
				t.overtaken[c] = key
			}
			return true
		})
		if len(d.open) == 0 {
			l.doubt = nil
		}
	}
}

// Resolved forgets records that Stored has found, once it is durable that they are published.
func (k *Kafka) Resolved(list []*Record) {
	k.mu.Lock()
	defer k.mu.Unlock()
	h := dedup.NewHasher()
	for _, r := range list {
		if t := k.topics[r.Topic]; t != nil {
			c := h.Sum(r.content())
			if l := t.laneInDoubt(c); l != nil {
				l.resolve(c)
			}
		}
	}
}

func (l *lane) resolve(c dedup.Digest) {
	if delete(l.doubt.open, c); len(l.doubt.open) == 0 {
		l.doubt = nil
	}
}

// scanInDoubt scans a partition for its records in doubt, and releases the mutex meanwhile. It fails while the
// partition lacks replicas, because Kafka hides the newest records then.
func (k *Kafka) scanInDoubt(ctx context.Context, l *lane) error {
	p, d := Partition{Topic: l.topic.name, Number: l.partition}, l.doubt
	from, topicLost := d.from, d.topicLost
	k.mu.Unlock()
	survey := k.dedup.BackgroundSurvey(nil)
	var all map[client.Partition]client.Offset
	err := survey.Retry(ctx, func(call context.Context) (err error) {
		all, err = k.client.ListOffsets(call, []client.Partition{p}, client.LogEnd)
		return err
	})
	if end := all[p]; topicLost && end.Err == nil && end.At < from {
		from = 0 // or each partition of a recreated topic would wait out its own grace period
	}
	var tail *dedup.Tail
	if err == nil {
		tail, err = survey.ScanTail(ctx, map[client.Partition]int64{p: from}, dedup.TailOptions{MaxEvents: dedup.DefaultMaxEvents})
	}
	k.mu.Lock()
	if err != nil {
		return err
	}
	if _, lost := tail.Lost[p]; lost {
		for _, other := range l.topic.lanes {
			if other.doubt != nil {
				other.doubt.topicLost = true
			}
		}
	}
	why := cmp.Or(tail.Skipped[p], all[p].Err)
	if why != nil && !errors.Is(why, dedup.ErrRemoved) && client.Classify(why).Class == client.Passing {
		return why
	}
	if end, known := tail.Ends[p]; known && end < all[p].At {
		return failure(p.Topic, p.Number, client.HiddenRecords(l.replicas), "Kafka has stored events that are not yet visible to consumers")
	}
	d.read, d.stored = true, tail.Index
	l.topic.partitionsBack = l.topic.partitionsBack || tail.Index.Len() > 0
	return nil
}
