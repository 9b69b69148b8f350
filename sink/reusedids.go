package sink

// Reuse says in which tables several events can have the same id, so that equal content does not prove a copy (I11).
// The zero value says that all ids are unique.
type Reuse struct {
	// Unique says by Tag.Source whether a table's ids are unique. Unless it is nil, those of other tables are not.
	Unique map[uint32]bool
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
