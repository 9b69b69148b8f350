package verify

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"
	"unique"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/quarantine"
)

// resolution is the state of a quarantined event, and the operator who decided it, if any.
type resolution struct{ state, by, reason string }

func (r resolution) published() bool { return r.state == string(checkpoint.StatePublished) }
func (r resolution) discarded() bool { return r.state == string(checkpoint.StateDiscarded) }
func (r resolution) waiting() bool   { return r.state != "" && !r.published() && !r.discarded() }

// decision is what the quarantine has stored about an event.
type decision struct {
	resolution
	topic     string
	partition int32  // only of a replacement
	key       string // only of a replacement
	source    int    // its table's index in Translator.Tables, or -1
}

// quarantineIndex finds the quarantine's entries by event id, on which the table has no index. An entry takes 24 bytes,
// because most share their decision with others.
type quarantineIndex struct {
	entries   []quarantineEntry // by id, and then the newest first
	decisions quarantine.Decisions
	loaded    bool
}

type quarantineEntry struct {
	id       uint64 // the hash of the event id
	decision unique.Handle[decision]
	hasRow   bool // a suspect row has that id
}

const quarantineSQL = `
select event_id, state, coalesce(resolved_by, ''), coalesce(resolved_because, ''), topic,
       case when replaced then partition else -1 end, case when replaced then key end, source_table
  from walpost.quarantine, lateral (select state = 'published' and resolved_by is not null as replaced) form
 where slot = $1 order by id desc`

// load reads the quarantine on its first call. A run without suspects never needs it.
func (x *quarantineIndex) load(ctx context.Context, opt *Options) error {
	if x.loaded {
		return nil
	}
	sources := opt.Translator.Tables()
	var id, table string
	var key []byte
	var d decision
	rows, _ := opt.Conn.Query(ctx, quarantineSQL, opt.Slot)
	err := eachOptionalRow(rows, []any{&id, &d.state, &d.by, &d.reason, &d.topic, &d.partition, &key, &table}, func() {
		d.key = string(key)
		d.source = slices.Index(sources, table)
		x.entries = append(x.entries, quarantineEntry{id: maphash.String(seed, id), decision: unique.Make(d)})
	})
	if err != nil {
		return err
	}
	slices.SortStableFunc(x.entries, func(a, b quarantineEntry) int { return cmp.Compare(a.id, b.id) })
	if x.decisions, err = quarantine.ReadDecisions(ctx, checkpoint.DecisionReader{Conn: opt.Conn, Slot: opt.Slot}, opt.Translator); err != nil {
		return pg.Describe(err)
	}
	x.loaded = true
	return nil
}

// find returns the entries with an event id, the newest first. Events of different tables can have one id.
func (x *quarantineIndex) find(id string) []quarantineEntry {
	hash := maphash.String(seed, id)
	from, _ := slices.BinarySearchFunc(x.entries, hash, func(e quarantineEntry, hash uint64) int { return cmp.Compare(e.id, hash) })
	to := from
	for to < len(x.entries) && x.entries[to].id == hash {
		to++
	}
	return x.entries[from:to]
}

// all returns the decisions on an event id, the newest first.
func (x *quarantineIndex) all(id string) (list []decision) {
	for _, e := range x.find(id) {
		list = append(list, e.decision.Value())
	}
	return list
}

// newest returns the newest decision on an event of one table, or the zero value.
func (x *quarantineIndex) newest(id string, source uint32) decision {
	for _, e := range x.find(id) {
		if d := e.decision.Value(); d.source < 0 || d.source == int(source) {
			return d
		}
	}
	return decision{}
}

// noteRow records that a table has a row with an id.
func (x *quarantineIndex) noteRow(id string) {
	if entries := x.find(id); len(entries) > 0 {
		entries[0].hasRow = true
	}
}

// hasRow reports whether noteRow was called for a quarantined event.
func (x *quarantineIndex) hasRow(id string) bool {
	entries := x.find(id)
	return len(entries) > 0 && entries[0].hasRow
}
