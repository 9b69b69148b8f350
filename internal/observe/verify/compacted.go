package verify

import (
	"context"
	"sync"
	"time"

	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/relay/retention"
)

// A compacted topic keeps the last event of a key. So an event that is missing there may have been replaced, but
// only by a newer one that is there. The others are lost.

// addRemoved notes a missing event of a compacted topic. compareOrder looks at it behind those of its key that are
// there, the newest first.
func (r *comparison) addRemoved(f *Finding) error {
	topic := r.topic(f.Topic)
	e := entry{
		id: hashOf([]byte(f.Key)), key: keyIn(hashOf([]byte(f.Key)), topic, f.row.table), value: f.row.place, order: f.row.order,
		at: uint64(max(f.stamp.UnixMilli(), 0)), topic: topic, flags: removed,
	}
	if f.valueless && time.Since(f.stamp) > r.topics[f.Topic].Tombstones {
		e.flags |= gone
	}
	if f.Kind == WrongTopic {
		e.flags |= astray
	}
	if f.formedRow {
		e.flags |= formed
	}
	return r.aggregates.add(e)
}

// lastKept is what is known of the newest event of a key in a table that its topic has, or had to remove.
type lastKept struct {
	key   uint64
	there bool
	order int64
	id    uint64
}

func (l *lastKept) see(e *entry) {
	if e.key != l.key {
		*l = lastKept{key: e.key}
	}
	if e.flags&removed == 0 && (!l.there || e.order > l.order) {
		l.order, l.id, l.there = e.order, e.id, true
	}
}

// lonely is a missing event of a compacted topic, for which the table has no newer one that is there.
type lonely struct {
	doubt
	key   keyOf
	older uint64 // the newest event of the key that the table has and that is there
	since int64  // the time that its record would have, in milliseconds
	as    string // what it counts as where a newer one is found
}

type keyOf struct {
	topic uint16
	key   uint64
}

// lonelyAtOnce bounds the memory that they take.
const lonelyAtOnce = 100_000

// replaced decides on a missing event.
func (r *comparison) replaced(ctx context.Context, e *entry, top *lastKept) error {
	as := "compacted"
	if e.flags&astray != 0 {
		as = "outdated"
	}
	switch {
	case top.there && e.order < top.order:
		r.report.settle(as, "", "")
		return nil
	case e.flags&gone != 0:
		top.there, top.order = true, e.order
		r.report.settle(as, "", "")
		return nil
	}
	r.alone = append(r.alone, lonely{doubt{kind: Missing, at: e.value, formed: e.flags&formed != 0, last: true}, keyOf{e.topic, e.id}, top.id, int64(e.at), as})
	if len(r.alone) < lonelyAtOnce {
		return nil
	}
	return r.settleAlone(ctx)
}

// settleAlone looks in the topics for newer events of other tables, or from behind the window. What has none is lost.
func (r *comparison) settleAlone(ctx context.Context) error {
	if len(r.alone) == 0 {
		return ctx.Err()
	}
	type last struct {
		id   uint64
		time int64
	}
	keys, topics := make(map[keyOf]last), make(map[string]bool)
	opt := dedup.ScanOptions{Topics: func(name string) bool { return topics[name] }}
	for _, a := range r.alone {
		keys[a.key], topics[r.names[a.key.topic]] = last{}, true
		if since := time.UnixMilli(a.since); r.Timed && (opt.From.IsZero() || since.Before(opt.From)) {
			opt.From = since
		}
	}
	var mu sync.Mutex
	if _, err := r.Kafka.Scan(ctx, opt, func(list []dedup.Record) error {
		mu.Lock()
		defer mu.Unlock()
		for i := range list {
			s := &list[i]
			if header(s.Headers, dedup.ReplayHeader) != nil {
				continue // it may be an old event
			}
			key := keyOf{r.topic(s.Topic), hashOf(s.Key)}
			if l, wanted := keys[key]; wanted && s.Time.UnixMilli() >= l.time {
				keys[key] = last{retention.Hash(r.idOfScanned(s)), s.Time.UnixMilli()}
			}
		}
		return nil
	}); err != nil {
		return err
	}
	for _, a := range r.alone {
		if l := keys[a.key]; l.time > 0 && l.id != a.older && l.time >= a.since {
			r.report.settle(a.as, "", "")
			continue
		}
		if r.doubts = append(r.doubts, a.doubt); len(r.doubts) >= examineAtOnce {
			if err := r.examineRows(ctx); err != nil {
				return err
			}
		}
	}
	r.alone = nil
	return r.examineRows(ctx)
}
