package sink

import "maps"

// IDKind is what is known about a table's event ids. It decides whether equal content proves the same event (I11).
type IDKind uint8

const (
	// ReusedIDs can recur. A copy counts only if the scan began at exact offsets.
	ReusedIDs IDKind = iota
	// ReloadedIDs are DistinctIDs in a table that may have been restored from a dump, so a copy can be older than its row.
	ReloadedIDs
	// DistinctIDs show no sign of reuse in the catalog, but a deleted row may have had the same id. A copy must not be older
	// than its row. They count as ReusedIDs if the scan has found recurring events, or if a record's key has its id's value.
	DistinctIDs
	// RandomKeyIDs are DistinctIDs whose column is also the key, so the key's value is no sign of reuse.
	RandomKeyIDs
	// UniqueIDs have a unique index in a table that keeps its rows.
	UniqueIDs
)

// Reuse has the kind of each table's ids by Tag.Source. A table without an entry has ReusedIDs, unless the map is nil:
// then all ids are unique.
type Reuse map[uint32]IDKind

func (r Reuse) kindOf(tag Tag) IDKind {
	if r == nil {
		return UniqueIDs
	}
	return r[tag.Source]
}

// Affects reports whether other events of a record's table can have the same id and content.
func (r Reuse) Affects(record *Record) bool {
	kind := r.kindOf(record.Tag)
	return kind == ReusedIDs || kind <= DistinctIDs && record.content().KeyHasID()
}

// HasCopies reports whether the deduplication scan has found events that may come again.
func (k *Kafka) HasCopies() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.replay.active()
}

// ExpectReuse restricts the copies that count, and returns r as corrected by the scan. It must be called after Recover, before
// any record is submitted or looked up.
func (k *Kafka) ExpectReuse(r Reuse) Reuse {
	k.mu.Lock()
	defer k.mu.Unlock()
	scanned := k.replay.matcher.Index()
	k.replay.reuse = maps.Clone(r)
	for source, kind := range r {
		if kind != UniqueIDs && scanned.HasRecurringEvents() {
			kind = ReusedIDs
		}
		k.replay.reuse[source] = kind
		k.replay.ambiguous = k.replay.ambiguous || kind == ReusedIDs || kind <= DistinctIDs && scanned.HasIDsInKeys()
	}
	return k.replay.reuse
}
