package event

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// shape is a kind of table that is recognised by its columns' names.
type shape struct {
	columns Columns
	// optional columns become headers of the same name.
	optional []string
	// members is a json column whose members become headers.
	members string
}

// shapes lists them in the order in which they are tried. The optional columns
// are in the order of the headers.
var shapes = [...]shape{
	{
		columns: Columns{ID: "event_id", AggregateType: "aggregate_type", AggregateID: "aggregate_id", Type: "event_type", Payload: "payload"},
		optional: []string{"schema_version", "aggregate_version", "occurred_at", "traceparent", "tracestate", "trace_id", "trace_context",
			"tenant", "tenant_id"},
		members: "headers",
	},
	{
		columns:  Columns{ID: "id", AggregateType: "aggregatetype", AggregateID: "aggregateid", Type: "type", Payload: "payload"},
		optional: []string{"traceparent", "tracestate", "tracingspancontext", "tenant", "tenant_id"},
	},
}

// NameSeparator is between the names of a column that had several: a row in the WAL has the
// one that the column had when the row was written.
const NameSeparator = "\n"

// as gives the table with the names that its columns have in a relation.
func (t *Table) as(at map[string]int) *Table {
	now := *t
	c := &now.Columns
	for _, column := range []*string{&c.ID, &c.AggregateType, &c.AggregateID, &c.Type, &c.Payload, &c.Timestamp, &c.Partition, &c.Headers} {
		*column = present(at, *column)
	}
	now.Headers = slices.Clone(t.Headers)
	for i := range now.Headers {
		now.Headers[i].Column = present(at, now.Headers[i].Column)
	}
	return &now
}

// present is the first of the names that is there; the first of all if none is.
func present(at map[string]int, names string) string {
	list := strings.Split(names, NameSeparator)
	for _, name := range list {
		if _, there := at[name]; there {
			return name
		}
	}
	return list[0]
}

// index gives each column's place by name.
func index(rel *decoder.Relation) map[string]int {
	at := make(map[string]int, len(rel.Columns))
	for i, c := range rel.Columns {
		at[c.Name] = i
	}
	return at
}

// resolve decides which columns make an event. Configured names win; the rest
// comes from the first shape whose names are all there. When id, payload and both
// columns of the aggregate are configured, or id and payload are and no shape fits,
// only the remaining roles are filled, by either shape's names.
func resolve(at map[string]int, t *Table) (shape, error) {
	c := t.Columns
	for _, used := range []string{c.ID, c.AggregateType, c.AggregateID, c.Type, c.Payload, c.Timestamp, c.Partition, c.Headers} {
		if _, there := at[used]; used != "" && !there {
			return shape{}, missing(t, used)
		}
	}
	if c.ID != "" && c.AggregateType != "" && c.AggregateID != "" && c.Payload != "" {
		return byUsualNames(at, c), nil
	}
	lostKey := false
	for _, s := range shapes {
		s.columns = merge(c, s.columns)
		if !has(at, s.columns.ID, s.columns.AggregateType, s.columns.Type, s.columns.Payload) {
			continue
		}
		if has(at, s.columns.AggregateID) {
			return s, nil
		}
		lostKey = lostKey || c.AggregateType == ""
	}
	// A known layout that lacks only its key has probably had the column renamed. Going on without keys would lose the order.
	if s := byUsualNames(at, c); c.ID != "" && c.Payload != "" && (!lostKey || s.columns.AggregateID != "") {
		return s, nil
	}
	return shape{}, unrecognised(at, t)
}

// byUsualNames fills the optional roles that are not configured with columns that have their name in any shape.
func byUsualNames(at map[string]int, c Columns) shape {
	fill := func(role *string, usual string) {
		if *role == "" && has(at, usual) {
			*role = usual
		}
	}
	for _, s := range shapes {
		fill(&c.AggregateType, s.columns.AggregateType)
		fill(&c.AggregateID, s.columns.AggregateID)
		fill(&c.Type, s.columns.Type)
	}
	return shape{columns: c}
}

func merge(configured, usual Columns) Columns {
	return Columns{
		ID:            cmp.Or(configured.ID, usual.ID),
		AggregateType: cmp.Or(configured.AggregateType, usual.AggregateType),
		AggregateID:   cmp.Or(configured.AggregateID, usual.AggregateID),
		Type:          cmp.Or(configured.Type, usual.Type),
		Payload:       cmp.Or(configured.Payload, usual.Payload),
		Timestamp:     configured.Timestamp,
		Partition:     configured.Partition,
	}
}

func has(at map[string]int, names ...string) bool {
	for _, n := range names {
		if _, there := at[n]; !there {
			return false
		}
	}
	return true
}

func missing(t *Table, column string) *Reject {
	return &Reject{
		Table: t.Name, Column: column, Err: problem.New("mapped in the configuration, but the table has no such column",
			fmt.Sprintf("correct the columns or headers of %s in the configuration, or add the column to the table and its publication; "+
				"if it was renamed, give both names, since old rows have the old one: [new, old]", t.Name)),
	}
}

// missingHeader is the rejection of a relation that lacks a listed header's column.
func missingHeader(t *Table, h HeaderColumn) *Reject {
	reject := missing(t, h.Column)
	reject.Err = problem.WithHint(reject.Err, problem.RemedyOf(reject.Err).Or("to publish without the header %s, remove it from the headers", h.Name))
	reject.LacksHeader = !h.Required
	return reject
}

// withoutAddedHeaders returns the table without the optional headers whose columns were added since rel's rows were written.
// now are the table's current columns. If one of rel's columns is gone, it may have been renamed, so no header is left out.
func (t *Table) withoutAddedHeaders(rel *decoder.Relation, now []decoder.Column) *Table {
	then := index(rel)
	current := index(&decoder.Relation{Columns: now})
	if slices.ContainsFunc(rel.Columns, func(c decoder.Column) bool { return !has(current, c.Name) }) {
		return t
	}
	older := *t
	older.Headers = slices.DeleteFunc(slices.Clone(t.Headers), func(h HeaderColumn) bool {
		return !h.Required && !has(then, present(then, h.Column)) && has(current, present(current, h.Column))
	})
	return &older
}

// unrecognised names what is missing from the shape that fits best.
func unrecognised(at map[string]int, t *Table) *Reject {
	var lacks []string
	for i, s := range shapes {
		c := merge(t.Columns, s.columns)
		var l []string
		for _, n := range []string{c.ID, c.AggregateType, c.AggregateID, c.Type, c.Payload} {
			if !has(at, n) {
				l = append(l, n)
			}
		}
		if i == 0 || len(l) < len(lacks) {
			lacks = l
		}
	}
	return &Reject{
		Table: t.Name, Err: problem.New("not recognised as an outbox: no column "+strings.Join(lacks, ", "),
			problem.Do("map the columns in the configuration, as %q proposes", walpost.Init).
				Or("if one was renamed, give both names: [new, old]").
				Or("if one was dropped, add it again and fill it in the same transaction")), Unmapped: true,
	}
}
