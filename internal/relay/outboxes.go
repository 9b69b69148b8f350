package relay

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/slot/catalog"
)

// outboxes are the tables that are or were outbox tables, by their OID, which
// outlives names. Whatever was an outbox table stays one: rows that wait in the WAL,
// or are still written to a table that was renamed, are events.
//
// A table becomes one when the catalog or the WAL has it under a configured name.
// The checkpoint keeps the list for the next process.
type outboxes struct {
	index map[uint32]int    // of the Translator
	gone  map[uint32]string // tables whose name is not configured any more
	list  atomic.Pointer[[]string]

	noting sync.Mutex // admits one writer of list: the pump or the monitor
}

func newOutboxes() *outboxes {
	return &outboxes{index: map[uint32]int{}, gone: map[uint32]string{}}
}

// add notes that the relation is the outbox table of that name.
func (o *outboxes) add(oid uint32, table int, name catalog.Table) {
	o.index[oid] = table
	delete(o.gone, oid)
	o.note(stored.Table{OID: oid, Name: name.String()})
}

// entry is how a checkpoint keeps a table.
func entry(oid uint32, name catalog.Table) string {
	return stored.Table{OID: oid, Name: name.String()}.String()
}

// recall adds what a checkpoint says. lookup finds a configured table.
func (o *outboxes) recall(entries []string, lookup func(schema, name string) (int, bool)) {
	for _, entry := range entries {
		was, err := stored.ParseTable(entry)
		table, nameErr := catalog.ParseTable(was.Name)
		if err != nil || nameErr != nil {
			continue
		}
		if _, known := o.index[was.OID]; known {
			continue
		}
		if i, ok := lookup(table.Schema, table.Name); ok {
			o.add(was.OID, i, table)
			continue
		}
		o.gone[was.OID] = was.Name
		o.note(was)
	}
}

// note makes a new list, because a checkpoint may be written with the old one.
func (o *outboxes) note(table stored.Table) {
	o.noting.Lock()
	defer o.noting.Unlock()
	entry, before := table.String(), o.entries()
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

// followRenames notes the new names of known tables, so that a table which later takes such a name counts as a
// replacement. A table keeps its former name if another one has taken that. Safe for concurrent use.
func (o *outboxes) followRenames(now *catalog.Published) {
	byOID := now.ByOID()
	for _, entry := range o.entries() {
		was, _ := stored.ParseTable(entry)
		hasName := func(t catalog.PublishedTable) bool { return t.String() == was.Name }
		if t := byOID[was.OID]; t != nil && !hasName(*t) && !slices.ContainsFunc(now.Tables, hasName) {
			o.note(stored.Table{OID: t.OID, Name: t.String()})
		}
	}
}

// entries are what a checkpoint keeps. Safe for concurrent use.
func (o *outboxes) entries() []string {
	if list := o.list.Load(); list != nil {
		return *list
	}
	return nil
}

// replacement says whether a table took the name of an older one.
func replacement(entries []string, t catalog.PublishedTable) bool {
	return backfill.Replaces(entries, stored.Table{OID: t.OID, Name: t.String()})
}

// unconfiguredError: rows of a table that was an outbox table may be events.
type unconfiguredError struct {
	oid       uint32
	was, name string
}

func (e *unconfiguredError) Error() string {
	return fmt.Sprintf("table %s (OID %d) was the outbox table %s, which is no longer configured: its rows would be skipped", e.name, e.oid, e.was)
}

func (e *unconfiguredError) Remedy() *problem.Remedy {
	return problem.Do("configure %s again until its rows are published; then remove the table from the publication, "+
		`or from the "tables" column of walpost.checkpoint`, e.was)
}
