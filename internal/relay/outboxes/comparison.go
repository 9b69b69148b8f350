package outboxes

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Comparison compares the outbox tables with those of the previous check, by OID, and gives each table's facts to
// tables.Decide. At a start, the previous check is the last one of the previous relay. It does no I/O.
type Comparison struct {
	Before, Now *catalog.Published
	Last        catalog.Looked // when Before was seen
	End         pglogrepl.LSN  // where the WAL ended after Now was seen
	Server      *slot.Info

	Selects        func(catalog.Table) bool          // see relay.Options.Selects
	CompleteBefore string                            // see catalog.Published.CompleteBefore
	Streamed       []string                          // the entries of all tables that were ever outbox tables
	NotSkipped     func(catalog.PublishedTable) bool // see catalog.Published.AddedSince
	FirstStart     bool                              // rows from before the slot are not wanted
	Broken         bool                              // the publication was found unusable in between
}

// hasSeveral reports whether there is, or was, more than one selected table.
func (c *Comparison) hasSeveral() bool {
	return c.Selects != nil && max(len(c.Before.Tables)+len(c.Before.Waiting), len(c.Now.Tables)+len(c.Now.Waiting)) > 1
}

// Isolates reports whether every difference concerns a single table. Otherwise the caller records one gap for all the
// names that flowed before.
func (c *Comparison) Isolates() bool {
	return c.hasSeveral() && !c.Broken && c.Now.Continues(c.Before.Publication) && len(c.Before.Unpublished) == 0
}

// tableFacts are the facts of one table, with what its gap would need.
type tableFacts struct {
	tables.Facts
	entries []string
	since   catalog.Looked
	detail  string
}

// Gaps returns a gap for each table that needs one. Tables that are merely new in the configuration share a gap,
// because an operator decides on them together.
func (c *Comparison) Gaps() (gaps []checkpoint.Gap) {
	shared := -1
	for _, f := range slices.Concat(c.vanished(), c.published()) {
		d := tables.Decide(f.Facts)
		gap := continuity.TablesLeftOut(f.entries, f.since.LSN, c.End, f.detail)
		switch {
		case d.Missing == tables.NoRows:
			continue
		case d.Action == tables.Retire:
		case d.Missing == tables.RecentRows, c.FirstStart && !f.Young:
			gap.PublishedBefore = f.since.OldestXID
		case !d.Ask:
			gap.NewTables = true
		case shared < 0:
			shared = len(gaps)
		default:
			gaps[shared].Tables = append(gaps[shared].Tables, f.entries...)
			gaps[shared].Detail += "; " + f.detail
			continue
		}
		gaps = append(gaps, gap)
	}
	return gaps
}

// vanished returns the facts of the reported tables that were dropped or renamed out of the selection. A table that an
// operator has excluded in the configuration is not among them.
func (c *Comparison) vanished() (list []tableFacts) {
	published, waiting := c.Now.ByOID(), waitingByOID(c.Now)
	reported := slices.Clone(c.Before.Waiting)
	for _, u := range c.Before.Unpublished { // they were reported while no table flowed
		replaced := slices.ContainsFunc(c.Now.Tables, func(t catalog.PublishedTable) bool { return t.Table == u.Table }) // see catalog.Published.Lacks
		if !replaced && !slices.ContainsFunc(reported, func(t catalog.WaitingTable) bool { return t.OID == u.OID }) {
			reported = append(reported, catalog.WaitingTable{Table: u.Table, OID: u.OID})
		}
	}
	for _, t := range reported {
		if published[t.OID] == nil && waiting[t.OID] == nil && c.Selects != nil && c.Selects(t.Table) {
			list = append(list, tableFacts{
				Facts: tables.Facts{Known: tables.Reported}, entries: []string{Entry(t.OID, t.Table)}, since: c.Last,
				detail: fmt.Sprintf("table %s was dropped or renamed while it was not published, so events that were written to it are missing", t.Table),
			})
		}
	}
	return list
}

// published returns the facts of the tables that are published.
func (c *Comparison) published() (list []tableFacts) {
	flowed, waited, flows := c.Before.ByOID(), waitingByOID(c.Before), c.Now.ByOID()
	names := make(map[catalog.Table]bool, len(flowed))
	nameless := *c.Before // so that AddedSince goes by OID
	nameless.Tables = nil
	for _, t := range c.Before.Tables {
		names[t.Table] = true
		nameless.Tables = append(nameless.Tables, catalog.PublishedTable{OID: t.OID})
	}
	late := (&catalog.Published{Tables: c.Now.AddedSince(nameless.Mark(), c.NotSkipped)}).ByOID()
	for _, t := range c.Now.Tables {
		f := tableFacts{entries: []string{Entry(t.OID, t.Table)}, since: c.Last}
		f.Facts = tables.Facts{Selected: true, Published: true, Fits: true, Young: c.Selects != nil && isSince(t.Made, c.CompleteBefore, c.Server)}
		f.detail = fmt.Sprintf("table %s is new in the configuration, and may have rows that were not published", t.Table)
		if f.Young {
			f.detail = fmt.Sprintf("table %s is new, and may have had rows before it joined the publication", t.Table)
		}
		switch w := waited[t.OID]; {
		case slices.ContainsFunc(t.Above, func(oid uint32) bool { return flows[oid] != nil }):
			continue // a partition's rows are those of its table
		case w != nil:
			f.Known = tables.Reported
			if f.OlderRows = !t.Unwritten; w.LastPublished != nil {
				f.Known = tables.Interrupted
				f.since = *w.LastPublished
				f.detail = fmt.Sprintf("table %s was not published for a while", t.Table)
			}
		case !c.Isolates() && (flowed[t.OID] != nil || names[t.Table]):
			continue
		case flowed[t.OID] != nil:
			f.Known = tables.Flowing
			if err := c.interruption(*flowed[t.OID], t); err != nil {
				f.OlderRows = true
				f.detail = err.Error()
				f.entries = append(f.entries, ReplacedIn(err)...)
			}
		case names[t.Table]:
			f.Known = tables.Namesake
			f.OlderRows = late[t.OID] != nil
			f.detail = fmt.Sprintf("another table has replaced %s", t.Table)
		default:
			// A connector skips the rows of a reported table that does not look like an outbox.
			skipped := c.Before.Incomplete && c.Last.NextXID != "" && !isSince(t.Made, c.Last.NextXID, c.Server) && !t.Unwritten
			f.OlderRows = (late[t.OID] != nil || skipped) && !c.streamHasAll(t, f.Young)
		}
		if f.Young && (f.Known == tables.Namesake || f.Known == tables.Reported && IsReplacement(c.Streamed, t)) {
			f.entries = append(f.entries, stored.Table{Name: t.String(), Replaced: true}.String()) // it may have been recreated more than once
		}
		list = append(list, f)
	}
	return list
}

// interruption returns why the stream may lack rows of a table that was published at both checks, or nil. A new name
// loses no rows, because the publication's entry names the table by OID.
func (c *Comparison) interruption(was, is catalog.PublishedTable) error {
	if was.Table != is.Table {
		was.Table = is.Table
		was.Named = is.Named
		was.Schemas = is.Schemas
	}
	alone := func(t catalog.PublishedTable) *catalog.Published {
		return &catalog.Published{Publication: c.Now.Publication, Tables: []catalog.PublishedTable{t}}
	}
	return alone(was).Changed(alone(is))
}

// streamHasAll reports whether the stream has all rows of a table that the previous check did not list. That holds for
// a new partition of a published table, and for an outbox that stayed published while its name was not selected.
func (c *Comparison) streamHasAll(t catalog.PublishedTable, young bool) bool {
	if t.Inherited && slices.Contains(c.Streamed, Entry(t.OID, t.Table)) {
		return true
	}
	if _, wasOutbox := stored.FindTable(c.Streamed, t.OID); wasOutbox && slices.Contains(c.Before.Retired, t.Membership) {
		return true
	}
	joined, err := strconv.ParseUint(t.Version, 10, 32)
	return err == nil && t.Inherited && young && !isSince(uint32(joined), c.CompleteBefore, c.Server)
}

// mostRetired bounds catalog.Published.Retired. A table that returns after it was forgotten gets a gap.
const mostRetired = 1000

// Retired returns the publication's entries of the tables that flowed and are no longer selected.
func (c *Comparison) Retired() []uint32 {
	list, flows := slices.Clone(c.Before.Retired), c.Now.ByOID()
	for _, t := range c.Before.Tables {
		if c.Selects != nil && flows[t.OID] == nil && t.Membership != 0 && !slices.Contains(list, t.Membership) {
			list = append(list, t.Membership)
		}
	}
	return list[max(0, len(list)-mostRetired):]
}

// Recreated returns the tables that have the name of an earlier one, and whose first rows the stream has yet to bring.
func (c *Comparison) Recreated(atStart bool) (oids []uint32) {
	if !c.hasSeveral() {
		return nil
	}
	flowed := c.Before.ByOID()
	for _, t := range c.Now.Tables {
		was := flowed[t.OID]
		if (was == nil && (t.Always || t.Unwritten) || atStart && was != nil && was.Unwritten) && IsReplacement(c.Streamed, t) {
			oids = append(oids, t.OID)
		}
	}
	return oids
}

// Waiting returns the reported tables, each with the last check at which it was published.
func (c *Comparison) Waiting() []catalog.WaitingTable {
	flowed, waited := c.Before.ByOID(), waitingByOID(c.Before)
	list := slices.Clone(c.Now.Waiting)
	for i, t := range list {
		if flowed[t.OID] != nil {
			list[i].LastPublished = new(c.Last)
		}
		if w := waited[t.OID]; w != nil {
			list[i].LastPublished = cmp.Or(w.LastPublished, list[i].LastPublished)
		}
	}
	return list
}

func waitingByOID(p *catalog.Published) map[uint32]*catalog.WaitingTable {
	byOID := make(map[uint32]*catalog.WaitingTable, len(p.Waiting))
	for i, t := range p.Waiting {
		byOID[t.OID] = &p.Waiting[i]
	}
	return byOID
}

// isSince reports whether a catalog row's xmin is transaction xid or a later one. It has only 32 bits, so the upper bound
// keeps out a row from before a wraparound. That bound has some slack: the row may be a moment younger than the look at the server.
func isSince(xmin uint32, xid string, server *slot.Info) bool {
	const slack = 1 << 20
	since, err := strconv.ParseUint(xid, 10, 64)
	if err != nil {
		return false
	}
	next, err := strconv.ParseUint(server.NextXID, 10, 64)
	return err == nil && since <= next && uint64(xmin-uint32(since)) < next-since+slack
}
