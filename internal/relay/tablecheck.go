package relay

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// tableCheck compares the outbox tables with those of the previous check, by OID, and gives each table's facts to
// tables.Decide. At a start, the previous check is the last one of the previous relay. It does no I/O.
type tableCheck struct {
	before, now *catalog.Published
	last        catalog.Looked // when before was seen
	end         pglogrepl.LSN  // where the WAL ended after now was seen
	server      *slot.Info

	selects        func(catalog.Table) bool          // see Options.Selects
	completeBefore string                            // see catalog.Published.CompleteBefore
	streamed       []string                          // the entries of all tables that were ever outbox tables
	notSkipped     func(catalog.PublishedTable) bool // see catalog.Published.AddedSince
	firstStart     bool                              // rows from before the slot are not wanted
	broken         bool                              // the publication was found unusable in between
}

// hasSeveral reports whether there is, or was, more than one selected table.
func (c *tableCheck) hasSeveral() bool {
	return c.selects != nil && max(len(c.before.Tables)+len(c.before.Waiting), len(c.now.Tables)+len(c.now.Waiting)) > 1
}

// isolates reports whether every difference concerns a single table. Otherwise the caller records one gap for all the
// names that flowed before.
func (c *tableCheck) isolates() bool {
	return c.hasSeveral() && !c.broken && c.now.Continues(c.before.Publication) && len(c.before.Unpublished) == 0
}

// tableFacts are the facts of one table, with what its gap would need.
type tableFacts struct {
	tables.Facts
	entries []string
	since   catalog.Looked
	detail  string
}

// gaps returns a gap for each table that needs one. Tables that are merely new in the configuration share a gap,
// because an operator decides on them together.
func (c *tableCheck) gaps() (gaps []checkpoint.Gap) {
	shared := -1
	for _, f := range slices.Concat(c.vanished(), c.published()) {
		d := tables.Decide(f.Facts)
		gap := checkpoint.Gap{From: f.since.LSN, To: c.end, Reason: checkpoint.PublicationChanged, Detail: f.detail, Tables: f.entries, Only: true}
		switch {
		case d.Missing == tables.NoRows:
			continue
		case d.Action == tables.Retire:
		case d.Missing == tables.RecentRows, c.firstStart && !f.Young:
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
func (c *tableCheck) vanished() (list []tableFacts) {
	published, waiting := c.now.ByOID(), waitingByOID(c.now)
	reported := slices.Clone(c.before.Waiting)
	for _, u := range c.before.Unpublished { // they were reported while no table flowed
		replaced := slices.ContainsFunc(c.now.Tables, func(t catalog.PublishedTable) bool { return t.Table == u.Table }) // see catalog.Published.Lacks
		if !replaced && !slices.ContainsFunc(reported, func(t catalog.WaitingTable) bool { return t.OID == u.OID }) {
			reported = append(reported, catalog.WaitingTable{Table: u.Table, OID: u.OID})
		}
	}
	for _, t := range reported {
		if published[t.OID] == nil && waiting[t.OID] == nil && c.selects != nil && c.selects(t.Table) {
			list = append(list, tableFacts{
				Facts: tables.Facts{Known: tables.Reported}, entries: []string{entry(t.OID, t.Table)}, since: c.last,
				detail: fmt.Sprintf("table %s was dropped or renamed while it was not published, so events that were written to it are missing", t.Table),
			})
		}
	}
	return list
}

// published returns the facts of the tables that are published.
func (c *tableCheck) published() (list []tableFacts) {
	flowed, waited, flows := c.before.ByOID(), waitingByOID(c.before), c.now.ByOID()
	names := make(map[catalog.Table]bool, len(flowed))
	nameless := *c.before // so that AddedSince goes by OID
	nameless.Tables = nil
	for _, t := range c.before.Tables {
		names[t.Table] = true
		nameless.Tables = append(nameless.Tables, catalog.PublishedTable{OID: t.OID})
	}
	late := (&catalog.Published{Tables: c.now.AddedSince(nameless.Mark(), c.notSkipped)}).ByOID()
	for _, t := range c.now.Tables {
		f := tableFacts{entries: []string{entry(t.OID, t.Table)}, since: c.last}
		f.Facts = tables.Facts{Selected: true, Published: true, Fits: true, Young: c.selects != nil && isSince(t.Made, c.completeBefore, c.server)}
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
		case !c.isolates() && (flowed[t.OID] != nil || names[t.Table]):
			continue
		case flowed[t.OID] != nil:
			f.Known = tables.Flowing
			if err := c.interruption(*flowed[t.OID], t); err != nil {
				f.OlderRows = true
				f.detail = err.Error()
				f.entries = append(f.entries, replacedIn(err)...)
			}
		case names[t.Table]:
			f.Known = tables.Namesake
			f.OlderRows = late[t.OID] != nil
			f.detail = fmt.Sprintf("another table has replaced %s", t.Table)
		default:
			// A connector skips the rows of a reported table that does not look like an outbox.
			skipped := c.before.Incomplete && c.last.NextXID != "" && !isSince(t.Made, c.last.NextXID, c.server) && !t.Unwritten
			f.OlderRows = (late[t.OID] != nil || skipped) && !c.streamHasAll(t, f.Young)
		}
		if f.Young && (f.Known == tables.Namesake || f.Known == tables.Reported && replacement(c.streamed, t)) {
			f.entries = append(f.entries, stored.Table{Name: t.String(), Replaced: true}.String()) // it may have been recreated more than once
		}
		list = append(list, f)
	}
	return list
}

// interruption returns why the stream may lack rows of a table that was published at both checks, or nil. A new name
// loses no rows, because the publication's entry names the table by OID.
func (c *tableCheck) interruption(was, is catalog.PublishedTable) error {
	if was.Table != is.Table {
		was.Table = is.Table
		was.Named = is.Named
		was.Schemas = is.Schemas
	}
	alone := func(t catalog.PublishedTable) *catalog.Published {
		return &catalog.Published{Publication: c.now.Publication, Tables: []catalog.PublishedTable{t}}
	}
	return alone(was).Changed(alone(is))
}

// streamHasAll reports whether the stream has all rows of a table that the previous check did not list. That holds for
// a new partition of a published table, and for an outbox that stayed published while its name was not selected.
func (c *tableCheck) streamHasAll(t catalog.PublishedTable, young bool) bool {
	if t.Inherited && slices.Contains(c.streamed, entry(t.OID, t.Table)) {
		return true
	}
	if _, wasOutbox := stored.FindTable(c.streamed, t.OID); wasOutbox && slices.Contains(c.before.Retired, t.Membership) {
		return true
	}
	joined, err := strconv.ParseUint(t.Version, 10, 32)
	return err == nil && t.Inherited && young && !isSince(uint32(joined), c.completeBefore, c.server)
}

// mostRetired bounds catalog.Published.Retired. A table that returns after it was forgotten gets a gap.
const mostRetired = 1000

// retired returns the publication's entries of the tables that flowed and are no longer selected.
func (c *tableCheck) retired() []uint32 {
	list, flows := slices.Clone(c.before.Retired), c.now.ByOID()
	for _, t := range c.before.Tables {
		if c.selects != nil && flows[t.OID] == nil && t.Membership != 0 && !slices.Contains(list, t.Membership) {
			list = append(list, t.Membership)
		}
	}
	return list[max(0, len(list)-mostRetired):]
}

// recreated returns the tables that have the name of an earlier one, and whose first rows the stream has yet to bring.
func (c *tableCheck) recreated(atStart bool) (oids []uint32) {
	if !c.hasSeveral() {
		return nil
	}
	flowed := c.before.ByOID()
	for _, t := range c.now.Tables {
		was := flowed[t.OID]
		if (was == nil && (t.Always || t.Unwritten) || atStart && was != nil && was.Unwritten) && replacement(c.streamed, t) {
			oids = append(oids, t.OID)
		}
	}
	return oids
}

// waiting returns the reported tables, each with the last check at which it was published.
func (c *tableCheck) waiting() []catalog.WaitingTable {
	flowed, waited := c.before.ByOID(), waitingByOID(c.before)
	list := slices.Clone(c.now.Waiting)
	for i, t := range list {
		if flowed[t.OID] != nil {
			list[i].LastPublished = new(c.last)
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
