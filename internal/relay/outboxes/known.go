package outboxes

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/slot/catalog"
)

// Known are the tables that are or were outbox tables, by their OID, which
// outlives names. Whatever was an outbox table stays one: rows that wait in the WAL,
// or are still written to a table that was renamed, are events.
//
// A table becomes one when the catalog or the WAL has it under a configured name.
// The checkpoint keeps the list for the next process.
type Known struct {
	Index map[uint32]int    // of the Translator
	Gone  map[uint32]string // tables whose name is not configured any more
	list  atomic.Pointer[[]string]

	noting sync.Mutex // admits one writer of list: the pump or the monitor
}

// NewKnown returns an empty list.
func NewKnown() *Known {
	return &Known{Index: map[uint32]int{}, Gone: map[uint32]string{}}
}

// Add notes that the relation is the outbox table of that name.
func (o *Known) Add(oid uint32, table int, name catalog.Table) {
	o.Index[oid] = table
	delete(o.Gone, oid)
	o.note(stored.Table{OID: oid, Name: name.String()})
}

// Entry is how a checkpoint keeps a table.
func Entry(oid uint32, name catalog.Table) string {
	return stored.Table{OID: oid, Name: name.String()}.String()
}

// Recall adds what a checkpoint says. lookup finds a configured table.
func (o *Known) Recall(entries []string, lookup func(schema, name string) (int, bool)) {
	for _, entry := range entries {
		was, err := stored.ParseTable(entry)
		table, nameErr := catalog.ParseTable(was.Name)
		if err != nil || nameErr != nil {
			continue
		}
		if _, known := o.Index[was.OID]; known {
			continue
		}
		if i, ok := lookup(table.Schema, table.Name); ok {
			o.Add(was.OID, i, table)
			continue
		}
		o.Gone[was.OID] = was.Name
		o.note(was)
	}
}

// note makes a new list, because a checkpoint may be written with the old one.
func (o *Known) note(table stored.Table) {
	o.noting.Lock()
	defer o.noting.Unlock()
	entry, before := table.String(), o.Entries()
	if slices.Contains(before, entry) {
		return
	}
	now := slices.DeleteFunc(slices.Clone(before), func(e string) bool {
		other, _ := stored.ParseTable(e)
		return other.OID == table.OID
	})
	now = append(now, entry)
	o.list.Store(&now)
}

// FollowRenames notes the new names of known tables, so that a table which later takes such a name counts as a
// replacement. A table keeps its former name if another one has taken that. Safe for concurrent use.
func (o *Known) FollowRenames(now *catalog.Published) {
	byOID := now.ByOID()
	for _, entry := range o.Entries() {
		was, _ := stored.ParseTable(entry)
		hasName := func(t catalog.PublishedTable) bool { return t.String() == was.Name }
		if t := byOID[was.OID]; t != nil && !hasName(*t) && !slices.ContainsFunc(now.Tables, hasName) {
			o.note(stored.Table{OID: t.OID, Name: t.String()})
		}
	}
}

// Entries are what a checkpoint keeps. Safe for concurrent use.
func (o *Known) Entries() []string {
	if list := o.list.Load(); list != nil {
		return *list
	}
	return nil
}

// IsReplacement says whether a table took the name of an older one.
func IsReplacement(entries []string, t catalog.PublishedTable) bool {
	return backfill.Replaces(entries, stored.Table{OID: t.OID, Name: t.String()})
}

// ReplacedIn names the outbox tables whose places others may have taken for a while, as a gap
// keeps them.
func ReplacedIn(err error) (entries []string) {
	for _, t := range catalog.Replaced(err) {
		entries = append(entries, stored.Table{Name: t.String(), Replaced: true}.String())
	}
	return entries
}
