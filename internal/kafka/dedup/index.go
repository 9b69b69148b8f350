package dedup

import (
	"hash/maphash"
	"slices"
	"time"

	"github.com/walpost/walpost/internal/kafka/codec"
)

// Index counts the copies of events by their digest. Len and Has treat a nil Index as empty.
type Index struct {
	newest  copyTable
	extra   map[Digest]int      // copies beyond the first, which are rare
	matched map[Digest]struct{} // events that had several copies, of which one was taken
	copies  int
	full    bool // the scan has found more than TailOptions.MaxEvents
	runs    runs
	epoch   int64 // of the stamps, in Unix milliseconds
	// untraced reports that some copies were added by their digest without trace headers.
	untraced bool
	// aliases has the digests of copies by their digests without schemaIDs. A copy is counted under the former alone.
	aliases   map[Digest]Digest
	schemaIDs codec.SchemaIDs
	// repeated has the keys whose repetition may be unfinished, each with the run of the copy that was repeated; see order.go.
	repeated map[keyHash]runID
	// doubled has the keys of which two sessions have written equal records. Such a key can have more copies than events.
	doubled map[keyHash]bool
	seed    maphash.Seed

	recurring bool // see HasRecurringEvents
	idsInKeys bool // see HasIDsInKeys
}

// NewIndex returns an empty Index.
func NewIndex() *Index {
	return &Index{
		newest: make(copyTable), extra: make(map[Digest]int), matched: make(map[Digest]struct{}),
		aliases: make(map[Digest]Digest), epoch: time.Now().Add(-45 * 24 * time.Hour).UnixMilli(),
		repeated: make(map[keyHash]runID), doubled: make(map[keyHash]bool), seed: maphash.MakeSeed(),
	}
}

// Add adds a copy that this installation wrote, at an unknown place.
func (x *Index) Add(d Digest) { x.add(newestCopy{digest: d}) }

func (x *Index) add(c newestCopy) {
	x.copies++
	known := x.newest.find(c.digest)
	if known == nil {
		x.newest.insert(c)
		return
	}
	x.extra[c.digest]++
	c.written = min(c.written, known.written)
	if x.runs.precedes(c.run, known.run) {
		c.run = known.run
	}
	*known = c
}

// Len returns the number of copies.
func (x *Index) Len() int {
	if x == nil {
		return 0
	}
	return x.copies
}

// HasRecurringEvents reports whether one of this installation's sessions has written two equal records. A session writes
// no event twice, so the application reuses ids. It is false for a nil Index.
func (x *Index) HasRecurringEvents() bool { return x != nil && x.recurring }

// HasIDsInKeys reports whether some record's key has the value of its event id. It is false for a nil Index.
func (x *Index) HasIDsInKeys() bool { return x != nil && x.idsInKeys }

// DigestOf returns the digest under which the index has the copies of c, if it has any.
func (x *Index) DigestOf(h *Hasher, c Content) Digest {
	d := x.find(h, c, false)
	if !x.untraced || x.Has(d) || !slices.ContainsFunc(c.Headers, isTraceHeader) {
		return d
	}
	return x.find(h, c, true)
}

// find returns the digest of c if there is such a copy, and otherwise that of a copy with other schema ids, or zero.
func (x *Index) find(h *Hasher, c Content, ignoreTraces bool) Digest {
	if exact := h.sum(c, ignoreTraces); x.Has(exact) {
		return exact
	}
	return x.aliases[h.sumWithoutSchemaIDs(c, x.schemaIDs, ignoreTraces)]
}

// Has reports whether there is a copy of the event.
func (x *Index) Has(d Digest) bool { return x != nil && x.newest.find(d) != nil }

// Take removes one copy of the event, and reports whether there was one.
func (x *Index) Take(d Digest) bool {
	if !x.Has(d) {
		return false
	}
	x.copies--
	extra := x.extra[d]
	if extra == 0 {
		x.newest.remove(d)
		return true
	}
	x.matched[d] = struct{}{}
	if x.extra[d]--; extra == 1 {
		delete(x.extra, d)
	}
	return true
}

// Unmatched reports whether the event has copies and none was taken.
func (x *Index) Unmatched(d Digest) bool {
	_, matched := x.matched[d]
	return x.Has(d) && !matched
}
