package dedup

import (
	"context"
	"errors"
	"time"

	"github.com/walpost/walpost/internal/kafka/codec"
)

// Search is a set of events to look for in Kafka.
type Search struct {
	hasher *Hasher
	index  *Index
	topics map[string]bool
	limit  int
	ids    codec.SchemaIDs
}

// NewSearch returns a Search for at most limit events, whose records have these schema ids.
func NewSearch(limit int, ids codec.SchemaIDs) *Search {
	return &Search{hasher: NewHasher(), index: NewIndex(), topics: make(map[string]bool), limit: limit, ids: ids}
}

// Add adds an event, and reports whether there was room for it. With anySchemaID, a record matches whatever its schema ids are.
func (s *Search) Add(c Content, anySchemaID bool) bool {
	if s.index.Len() >= s.limit {
		return false
	}
	if anySchemaID {
		c = s.hasher.withoutSchemaIDs(c, s.ids)
	}
	s.index.Add(s.hasher.Sum(c))
	s.topics[c.Topic] = true
	return true
}

// Len returns the number of events.
func (s *Search) Len() int { return s.index.Len() }

// Find counts the events of s that a relay has written with a timestamp from since on, and removes them from s.
// If ctx ends or a partition cannot be read, complete is false and there may be more.
func (r *Reader) Find(ctx context.Context, s *Search, since time.Time) (found int, complete bool) {
	offsets, err := r.OffsetsSince(ctx, Since{Topics: func(name string) bool { return s.topics[name] }, Time: since})
	_, partial := errors.AsType[*SkippedError](err)
	if err != nil && !partial {
		return 0, false
	}
	sought := s.Len()
	tail, err := r.Survey(nil).ScanTail(ctx, offsets, TailOptions{sought: s.index, SchemaIDs: s.ids})
	return sought - s.Len(), !partial && err == nil && len(tail.Skipped) == 0
}
