package dedup

import (
	"context"
	"maps"
	"math"
	"slices"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// OwnEvent is an event that this installation wrote to a tail. It owns its memory, and has no value.
type OwnEvent struct {
	codec.Record
	At     Partition
	Digest Digest
	Stable Digest // without the schema ids that can vary
}

// maxEventsPerCall limits the events that are passed to a callback at once.
const maxEventsPerCall = 1000

// Unmatched reads the tail again and yields, in each partition's order, the own events of which a Matcher with
// trackAll has taken no copy: the database may not have them. If the index was full, it yields all own events.
func (r *Reader) Unmatched(ctx context.Context, t *Tail, each func([]OwnEvent) error) error {
	if t.Index.Len() == 0 && !t.Index.full {
		return nil
	}
	s := r.BackgroundSurvey(nil)
	for p := range t.ranges {
		if err := s.rereadPartition(ctx, t, p, !t.Index.full, each); err != nil {
			return err
		}
	}
	return nil
}

// OwnEvents reads the tail of some topics again and yields all own events. It leaves out the partitions that
// cannot be read within Limits.Total.
func (r *Reader) OwnEvents(ctx context.Context, t *Tail, topics func(string) bool, each func([]OwnEvent) error) error {
	s := r.BackgroundSurvey(r.NewBudget(r.Limits.Total)) // a reported failure would never be cleared
	for p := range t.ranges {
		if !topics(p.Topic) {
			continue
		}
		if err := s.rereadPartition(ctx, t, p, false, each); err != nil {
			return err
		}
	}
	return nil
}

// OwnEventsSince yields the events of own.Own in the partitions that since selects and that are not known. It returns
// the topics that it cannot vouch for: they have records of other producers, or were not read completely.
func (r *Reader) OwnEventsSince(ctx context.Context, since Since, known []Partition, own TailOptions, each func([]OwnEvent) error) ([]string, error) {
	s := r.BackgroundSurvey(r.NewBudget(r.Limits.Total))
	starts, err := s.offsetsSince(ctx, since, math.MaxInt)
	if err != nil {
		return nil, err
	}
	for _, p := range known {
		delete(starts, p)
		delete(s.Skipped, p)
	}
	ends, err := s.listOffsets(ctx, slices.Collect(maps.Keys(starts)), client.Latest)
	if err != nil {
		return nil, err
	}
	t, limited := newTail(own), maps.Clone(starts)
	t.shared = make(map[string]bool)
	keepNewest(limited, ends, DefaultMaxEvents)
	for p, start := range limited {
		if start > starts[p] {
			t.shared[p.Topic] = true
		}
		t.ranges[p] = client.Bounds{First: start, Last: ends[p], Leader: -1}
		if err := s.rereadPartition(ctx, t, p, false, each); err != nil {
			return nil, err
		}
	}
	for p := range s.Skipped {
		t.shared[p.Topic] = true
	}
	return slices.Sorted(maps.Keys(t.shared)), nil
}

func (s *Survey) rereadPartition(ctx context.Context, t *Tail, p Partition, onlyUnmatched bool, each func([]OwnEvent) error) error {
	b, hasher := t.ranges[p], NewHasher()
	cursor := &client.Cursor{Partition: p, Leader: b.Leader}
	var found []OwnEvent
	collect := func(r *codec.Record) error {
		if t.shared != nil && !t.opt.Own[r.Producer.ID] && r.Marker == codec.NoMarker {
			t.shared[p.Topic] = true
		}
		if r.Transactional || !t.opt.Own[r.Producer.ID] || r.Offset >= b.Last || !isRelayedEvent(r) {
			return nil
		}
		if d := hasher.Sum(ContentOf(p.Topic, r)); !onlyUnmatched || t.Index.Unmatched(d) {
			withoutValue := *r
			withoutValue.Value = nil
			found = append(found, OwnEvent{Record: withoutValue.Clone(), At: p, Digest: d, Stable: hasher.SumWithout(ContentOf(p.Topic, r), t.opt.VaryingIDs)})
		}
		return nil
	}
	return s.readRange(ctx, p, b,
		func(call context.Context, from int64) (int64, error) {
			found = nil
			return s.reader.Fetch(call, cursor, from, collect)
		},
		func() (bool, error) {
			for chunk := range slices.Chunk(found, maxEventsPerCall) {
				if err := each(chunk); err != nil {
					return false, err
				}
			}
			return true, nil
		})
}
