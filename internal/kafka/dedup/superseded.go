package dedup

import (
	"context"
	"hash/maphash"
)

// Superseded returns those of some events whose newest copy is followed by a later session's record of the same key.
// It reads a topic's tail again only if a later session has written to that topic. No copy may have been taken yet.
func (r *Reader) Superseded(ctx context.Context, t *Tail, events []Digest) (map[Digest]bool, error) {
	topics := t.Index.topicsWrittenAfter(events)
	if len(topics) == 0 {
		return nil, nil
	}
	order := newKeyOrder(events)
	err := r.OwnEvents(ctx, t, func(topic string) bool { return topics[topic] }, func(list []OwnEvent) error {
		for i := range list {
			order.add(&list[i])
		}
		return nil
	})
	return order.superseded(), err
}

// topicsWrittenAfter returns the topics in which a later session follows the newest copy of one of the events.
func (x *Index) topicsWrittenAfter(events []Digest) map[string]bool {
	own := make(map[runID]bool)
	for _, d := range events {
		if newest, found := x.newest[d]; found {
			own[newest.run] = true
		}
	}
	topics := make(map[string]bool)
	for a := range own {
		topic := x.runs.list[a-1].partition.Topic
		for i, b := range x.runs.list {
			if b.partition.Topic == topic && x.runs.precedes(a, runID(i+1)) {
				topics[topic] = true
				break
			}
		}
	}
	return topics
}

// keyOrder finds the last run of each key, and of some events.
type keyOrder struct {
	runs   runs
	seed   maphash.Seed
	keys   map[uint64]runID
	events map[Digest]keyRun
}

type keyRun struct {
	key uint64
	run runID
}

func newKeyOrder(events []Digest) *keyOrder {
	o := &keyOrder{seed: maphash.MakeSeed(), keys: make(map[uint64]runID), events: make(map[Digest]keyRun)}
	for _, d := range events {
		o.events[d] = keyRun{}
	}
	return o
}

func (o *keyOrder) add(e *OwnEvent) {
	in := o.runs.add(run{partition: e.At, producer: e.Producer})
	key := maphash.Comparable(o.seed, [2]string{e.At.Topic, string(e.Key)})
	o.keys[key] = o.runs.later(o.keys[key], in)
	if known, wanted := o.events[e.Digest]; wanted {
		o.events[e.Digest] = keyRun{key: key, run: o.runs.later(known.run, in)}
	}
}

func (o *keyOrder) superseded() map[Digest]bool {
	found := make(map[Digest]bool)
	for d, newest := range o.events {
		found[d] = o.runs.precedes(newest.run, o.keys[newest.key])
	}
	return found
}
