package verify

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"
	"unique"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/quarantine"
)

// decision is what the quarantine says of an event.
type decision struct {
	state, by, reason string
	topic             string
	partition         int32  // only of a replacement
	key               string // only of a replacement
	source            int    // its table, as the Translator has them; -1: none of them
}

// quarantineIndex finds the quarantine's entries by event id, on which the table has no index. An entry takes 24 bytes,
// because most share their decision with others.
type quarantineIndex struct {
	entries   []quarantineEntry // by id, and then the newest first
	decisions quarantine.Decisions
}

type quarantineEntry struct {
	id       uint64 // the hash of the event id
	decision unique.Handle[decision]
	hasRow   bool // the comparison has seen a row with that id
}

const quarantineSQL = `
select event_id, state, coalesce(resolved_by, ''), coalesce(resolved_because, ''), topic,
       case when replaced then partition else -1 end, case when replaced then key end, source_table
  from walpost.quarantine, lateral (select state = 'published' and resolved_by is not null as replaced) form
 where slot = $1 order by id desc`

// readQuarantine fills r.quarantine, unless that is done.
func (r *comparison) readQuarantine(ctx context.Context) error {
	if r.quarantine != nil {
		return nil
	}
	index := &quarantineIndex{}
	sources := r.Translator.Tables()
	var id, table string
	var key []byte
	var d decision
	rows, _ := r.Conn.Query(ctx, quarantineSQL, r.Slot)
	_, err := pgx.ForEachRow(rows, []any{&id, &d.state, &d.by, &d.reason, &d.topic, &d.partition, &key, &table}, func() error {
		d.key = string(key)
		d.source = slices.Index(sources, table)
		index.entries = append(index.entries, quarantineEntry{id: maphash.String(seed, id), decision: unique.Make(d)})
		return nil
	})
	if err != nil && !pg.IsMissingTable(err) {
		return pg.Describe(err)
	}
	slices.SortStableFunc(index.entries, func(a, b quarantineEntry) int { return cmp.Compare(a.id, b.id) })
	if index.decisions, err = quarantine.ReadDecisions(ctx, checkpoint.DecisionReader{Conn: r.Conn, Slot: r.Slot}); err != nil {
		return pg.Describe(err)
	}
	r.quarantine = index
	return nil
}

// find returns the entries with an event id, the newest first. Events of different tables can have one id. x may be nil.
func (x *quarantineIndex) find(id string) []quarantineEntry {
	if x == nil {
		return nil
	}
	hash := maphash.String(seed, id)
	from, _ := slices.BinarySearchFunc(x.entries, hash, func(e quarantineEntry, hash uint64) int { return cmp.Compare(e.id, hash) })
	to := from
	for to < len(x.entries) && x.entries[to].id == hash {
		to++
	}
	return x.entries[from:to]
}

// decided returns the decisions on those of the ids that have any, the newest first.
func (x *quarantineIndex) decided(ids []string) map[string][]decision {
	byID := make(map[string][]decision)
	for _, id := range ids {
		if byID[id] != nil {
			continue
		}
		for _, e := range x.find(id) {
			byID[id] = append(byID[id], e.decision.Value())
		}
	}
	return byID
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
