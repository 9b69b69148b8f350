package catalog

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
)

// ParsedMark is a decoded Mark. A Mark describes every table, so code that checks tables one by one parses it only once.
type ParsedMark struct {
	before *Published // nil: there is no mark
}

// ParseMark decodes a Mark, which may be empty.
func ParseMark(mark string) ParsedMark { return ParsedMark{Marked(mark)} }

// MarkedName is the name of the publication that a Mark is of.
func MarkedName(mark string) string { return ParseMark(mark).name() }

func (m ParsedMark) name() string {
	if m.before == nil {
		return ""
	}
	return m.before.Name
}

// Lacks reports whether there is a mark, and a table was not one of the relay's at its time.
func (m ParsedMark) Lacks(oid uint32) bool {
	return m.before != nil && !slices.ContainsFunc(m.before.Tables, func(t PublishedTable) bool { return t.OID == oid })
}

// Unchanged says that the publication is what it was at the time of a Mark, and had the same
// tables then. All that was committed to them until then has come from it, is noted as a gap, or is in
// one of the PendingPartitions.
func (p *Published) Unchanged(mark ParsedMark) error {
	for _, t := range p.Tables {
		if mark.before == nil || mark.Lacks(t.OID) {
			return &problem.Error{Kind: ErrPublication, Text: "no relay has checked table " + t.String() + " in publication " + quote(p.Name), Fix: problem.Plain("start the relay, which checks the table automatically")}
		}
	}
	return p.changedSince(mark)
}

// CheckUnchanged is CheckPublicationSince and Unchanged for tables that are not partitioned. It reads only the catalog.
func CheckUnchanged(ctx context.Context, conn *pgx.Conn, mark ParsedMark, tables []Table) error {
	now, err := Coverage{Publication: mark.name(), Named: tables, Stored: mark.before, NoHistory: true}.check(ctx, conn)
	if err != nil {
		return err
	}
	return now.Unchanged(mark)
}

// changedSince implements ChangedSince. It leaves the mark as it is.
func (p *Published) changedSince(mark ParsedMark) error {
	if mark.before == nil {
		return nil
	}
	before, byName := *mark.before, p.byName()
	before.Tables = nil
	for _, t := range mark.before.Tables {
		if _, there := byName[t.Table]; there {
			before.Tables = append(before.Tables, t)
		}
	}
	return before.Changed(p)
}

// HadPredecessor reports whether another table of the same name was in the publication at the time of a Mark.
func (p *Publication) HadPredecessor(mark string, def *Definition) bool {
	before := Marked(mark)
	return before != nil && before.OID == p.OID &&
		slices.ContainsFunc(before.Tables, func(t PublishedTable) bool { return t.Table == def.Table && t.OID != def.OID })
}
