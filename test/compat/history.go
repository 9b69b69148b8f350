package main

import (
	"slices"
	"strings"
)

// alter changes the columns as a migration would, and returns the statement.
func (g *generated) alter(d dice) string {
	var actions []string
	for i := range g.columns {
		c := &g.columns[i]
		// The id, the route and the key keep their constraints, and so do the columns with fixed values.
		if i <= keyColumn || c.kind.value == nil || d.one(3) || i == payloadColumn && g.uses(extConverter) {
			continue
		}
		action := "alter " + ident(c.name)
		switch {
		case c.rest == "not null":
			c.rest, action = "", action+" drop not null"
		case c.rest != "":
			c.rest, action = "", action+" drop default"
		case c.fix == nil && d.one(2):
			c.rest = "default " + c.kind.value(d)
			action += " set " + c.rest
		case c.kind.sql == "varchar(40)" && d.one(3):
			c.kind, action = find("text"), action+" type text"
		case c.kind.sql == "integer":
			c.kind, action = find("bigint"), action+" type bigint"
		default:
			continue
		}
		actions = append(actions, action)
	}
	if len(actions) == 0 || d.one(4) {
		added := column{name: "added", kind: pick(d, kinds()...)}
		g.columns = append(g.columns, added)
		actions = append(actions, "add added "+added.kind.sql)
	}
	return "alter table " + g.table + " " + strings.Join(actions, ", ") + ";\n"
}

// history makes the rows. Some tables have rows for a snapshot, and some are altered between two rows.
func (g *generated) history(d dice, rows int) {
	existing, alterAt := 0, -1
	if d.one(3) {
		g.config["snapshot.mode"], existing = "initial", rows/4
	}
	if d.one(2) {
		alterAt = rows / 2
	}
	current := *g // g keeps the columns that the table is created with
	current.columns = slices.Clone(g.columns)
	for i := range rows {
		migration := ""
		if i == alterAt {
			migration = catchUp + current.alter(d)
		}
		if i == rows-1 && g.expanded && d.one(3) { // here, a failure of Debezium hides no other row
			current.columns[payloadColumn].fix = func(d dice) string { return quote(pick(d, misfits...)) }
		}
		r := current.row(d, i)
		r.sql, r.existing = migration+r.sql, i < existing
		g.rows = append(g.rows, r)
	}
}
