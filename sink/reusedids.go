package sink

import (
	"time"

	"github.com/walpost/walpost/internal/kafka/dedup"
)

// Reuse says in which tables several events can have the same id, so that equal content does not prove a copy (I11).
// The zero value says that all ids are unique.
type Reuse struct {
	// Unique says by Tag.Source whether a table's ids are unique. Unless it is nil, those of other tables are not.
	Unique map[uint32]bool
	// Polled says that records have no true commit time, so that no copy counts.
	Polled bool
	// Began is when an earlier attempt of this snapshot or backfill first read the tables, or zero. Only the copies
	// that were written since then count.
	Began time.Time
	// ReadUpTo is the Tag.Commit below which a snapshot or backfill may have published the stream's events.
	ReadUpTo uint64
}

// Affects reports whether other events of a record's table can have the same id and content.
func (r *Reuse) Affects(tag Tag) bool { return r.Unique != nil && !r.Unique[tag.Source] }

// HasCopies reports whether the deduplication scan has found events that may come again.
func (k *Kafka) HasCopies() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.replay.active()
}

// ExpectReuse restricts the copies that count. It must be called after Recover, before any record is submitted or looked up.
func (k *Kafka) ExpectReuse(r Reuse) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.replay.reuse = r
	for _, unique := range r.Unique {
		k.replay.ambiguous = k.replay.ambiguous || !unique
	}
}

// restrict marks a candidate whose table reuses ids, and sets the time from which its copies count.
func (r *Reuse) restrict(c *dedup.Candidate, tag Tag, fromTables bool) {
	c.ReusedID = r.Affects(tag)
	if !c.ReusedID {
		return
	}
	c.Reread = fromTables || tag.Commit < r.ReadUpTo
	switch {
	case r.Polled, fromTables && c.Dated: // a chosen timestamp does not say when a copy was written
		c.Committed = time.Time{}
	case fromTables:
		c.Committed = r.Began
	}
}
