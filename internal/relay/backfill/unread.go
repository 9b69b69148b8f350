package backfill

import (
	"maps"
	"slices"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Failure is a gap for which a backfill sends nothing, as checkpoint.Store.RefillFailed takes it.
type Failure struct {
	Gap checkpoint.Gap
	Why *problem.Error
}

// findUnreadable leaves out the selected tables that cannot be read.
func (j *Job) findUnreadable() {
	j.Unread = make(map[string]*problem.Error)
	names := slices.Collect(maps.Keys(j.Tables))
	for _, def := range j.rows.Tables() {
		if j.HasTable(def) {
			names = append(names, def.PublishedAs().String())
		}
	}
	for _, g := range j.Gaps {
		names = append(names, g.Tables...)
	}
	for _, name := range unique(names) {
		if why := j.rows.Refused(Selection{Tables: map[string]bool{name: true}}); why != nil {
			j.Unread[name] = why
		}
	}
}

// separateUnread moves the unread tables from Gaps to Failures, so that the verdict concerns only tables that were read.
func (j *Job) separateUnread() {
	j.tables = slices.DeleteFunc(j.tables, func(t Table) bool { return !j.HasTable(t.def) })
	var rest []checkpoint.Gap
	for _, g := range j.Gaps {
		own := selectTables(g)
		unread := slices.DeleteFunc(slices.Sorted(maps.Keys(j.Unread)), func(name string) bool { return Limited(g) && len(j.entriesOf(g, name)) == 0 })
		read := slices.ContainsFunc(j.tables, func(t Table) bool { return own.HasTable(t.def) })
		switch {
		case Limited(g) && len(g.Dropped) > 0 && (!read || j.Wanted == checkpoint.Wanted{} && !g.FromDump()):
			j.Failures = append(j.Failures, Failure{g, &problem.Error{
				Text: g.Dropped[0] + " was dropped before its backfill, so its events may be missing",
				Fix:  problem.If("they are needed", "have the application write them again").Or("then %q", walpost.GiveUp),
			}})
		case len(unread) == 0:
			rest = append(rest, g)
		case !read || !divisible(g) || slices.ContainsFunc(unread, func(name string) bool { return len(j.entriesOf(g, name)) == 0 }):
			j.Failures = append(j.Failures, Failure{g, j.Unread[unread[0]]})
		default:
			for _, name := range unread {
				part := checkpoint.Gap{ID: g.ID, Only: true, Entries: j.entriesOf(g, name)}
				j.Failures = append(j.Failures, Failure{part, j.Unread[name]})
				g.Entries = slices.DeleteFunc(slices.Clone(g.Entries), func(entry string) bool { return slices.Contains(part.Entries, entry) })
			}
			rest = append(rest, g)
		}
	}
	j.Gaps = rest
}

// divisible reports whether a table's part of a gap can become a gap of its own, which knows only the transaction at which it begins.
func divisible(g checkpoint.Gap) bool {
	kind := stored.KindOf(g.Reason)
	return !Limited(g) && g.PublishedBefore != "" && !g.FromDump() && !kind.WasPublished && !kind.HistoryLost
}

// entriesOf returns a gap's entries for the table that has this name, including those of its partitions and former names.
func (j *Job) entriesOf(g checkpoint.Gap, name string) (entries []string) {
	var oid uint32
	for _, def := range j.rows.Tables() {
		if def.PublishedAs().String() == name {
			oid = def.OID
		}
	}
	for _, entry := range g.Entries {
		t, _ := stored.ParseTable(entry)
		byName := t.Name == name && (oid == 0 || Limited(g)) // a gap of all tables keeps the earlier tables of that name
		if !t.Replaced && (byName || j.parents[t.Name] == name || oid != 0 && t.OID == oid) {
			entries = append(entries, entry)
		}
	}
	if _, known := stored.FindTable(entries, oid); !known && oid != 0 && !Limited(g) {
		entries = append(entries, stored.Table{OID: oid, Name: name}.String())
	}
	return entries
}
