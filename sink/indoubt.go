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

// doubtful are records that were set aside before their partition had answered for them:
// it may have them.
type doubtful struct {
	from   int64                   // the offset after which they are
	open   map[dedup.Digest]uint64 // records that did not come back yet, with the groups of their keys
	early  bool                    // another partition of the topic has lost records, beyond doubt
	read   bool
	stored *dedup.Index // what is there
}

// doubted notes what is set aside of a batch that may have been stored. The mutex is held.
func (k *Kafka) doubted(l *lane, r *Record, h *dedup.Hasher) {
	if l.doubt == nil || l.doubt.read {
		before := l.doubt
		l.doubt = &doubtful{from: k.progress.registered[Partition{l.topic.name, l.partition}], open: make(map[dedup.Digest]uint64)}
		if before != nil {
			l.doubt.from, l.doubt.open = before.from, before.open
		}
	}
	if r.content().HasID() {
		l.doubt.open[h.Sum(r.content())] = k.quarantine.name(r.Topic, r.Key, false)
	}
}

// undoubted ends the doubt about records that are not in quarantine any more, as when an operator has
// discarded them. The mutex is held.
func (k *Kafka) undoubted(t *topic) {
	if t == nil || k.quarantine.heldTopic(t.name) {
		return
	}
	for _, l := range t.lanes {
		if l.doubt == nil {
			continue
		}
		maps.DeleteFunc(l.doubt.open, func(_ dedup.Digest, key uint64) bool {
			_, held := k.quarantine.groups[key]
			return !held
		})
		if len(l.doubt.open) == 0 {
			l.doubt = nil
		}
	}
	maps.DeleteFunc(t.overtaken, func(_ dedup.Digest, key uint64) bool {
		_, held := k.quarantine.groups[key]
		return !held
	})
}

// doubtOf finds the partition that may have a record. It is not that of its key where partitions were
// added since.
func (t *topic) doubtOf(c dedup.Digest) *lane {
	for _, l := range t.lanes {
		if l.doubt != nil {
			if _, open := l.doubt.open[c]; open {
				return l
			}
		}
	}
	return nil
}

// Stored says which records that come out of quarantine are in Kafka already. It says so again until Resolved is
// called: before it is durable, a successor has to find them there. After one of a key that is not there, the later ones
// count as missing, too: compaction may have removed the older one alone, and the newest must come last.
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
		l := t.doubtOf(c)
		if l != nil && !l.doubt.read {
			if err := cmp.Or(t.refusal(k.contact.outage, nil), l.refusal()); err != nil {
				return nil, err // a partition that takes nothing cannot be read, either
			}
			if err := k.readDoubtful(ctx, l); err != nil {
				return nil, err
			}
		}
		_, overtaken := t.overtaken[c]
		if l == nil || overtaken || missing[key] || !l.doubt.stored.Has(c) {
			missing[key] = true
			continue
		}
		there[i], found[c] = true, true
	}
	t.overtake(missing, found)
	return there, nil
}

// overtake ends the doubt about the records of some keys, but for those that were found: the older ones are sent now.
// What Kafka has of the others is before these, and does not count when they are in doubt once more.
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

// Resolved ends the doubt about records that Stored has found: it is durable that they are published.
func (k *Kafka) Resolved(list []*Record) {
	k.mu.Lock()
	defer k.mu.Unlock()
	h := dedup.NewHasher()
	for _, r := range list {
		if t := k.topics[r.Topic]; t != nil {
			c := h.Sum(r.content())
			if l := t.doubtOf(c); l != nil {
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

// readDoubtful gives the mutex back while it asks. While a partition lacks replicas, Kafka does not show what it
// has stored: then nothing is known.
func (k *Kafka) readDoubtful(ctx context.Context, l *lane) error {
	p, d := Partition{l.topic.name, l.partition}, l.doubt
	from, early := d.from, d.early
	k.mu.Unlock()
	survey := k.dedup.BackgroundSurvey(nil)
	var all map[client.Partition]client.Offset
	err := survey.Retry(ctx, func(call context.Context) (err error) {
		all, err = k.client.ListOffsets(call, []client.Partition{p}, client.LogEnd)
		return err
	})
	if end := all[p]; early && end.Err == nil && end.At < from {
		from = 0 // else each partition of a topic that was made anew is doubted for some seconds, one after the other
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
				other.doubt.early = true
			}
		}
	}
	why := cmp.Or(tail.Skipped[p], all[p].Err)
	if why != nil && !errors.Is(why, dedup.ErrRemoved) && client.Classify(why).Class == client.Passing {
		return why
	}
	if end, known := tail.Ends[p]; known && end < all[p].At {
		return failure(p.Topic, p.Number, client.HiddenRecords(l.replicas), "Kafka has stored events that it does not show yet")
	}
	d.read, d.stored = true, tail.Index
	l.topic.partitionsBack = l.topic.partitionsBack || tail.Index.Len() > 0
	return nil
}
