package config

import (
	"cmp"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/pg"
)

// HeaderValue is a header whose value is a constant or a template.
type HeaderValue struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// HasPatterns reports whether an entry of Tables has a wildcard.
func (p *Postgres) HasPatterns() bool {
	return slices.ContainsFunc(p.Tables, func(t Table) bool { return t.Pattern })
}

// MapsTimestamp reports whether a table may take its records' time from a column.
func (p *Postgres) MapsTimestamp() bool {
	maps := func(t Table) bool { return t.Columns.Timestamp != "" }
	return slices.ContainsFunc(p.Tables, maps) || p.HasPatterns() && slices.ContainsFunc(p.InFile, maps)
}

// Named returns a copy of the entries of Tables that have no wildcard.
func (p *Postgres) Named() []Table {
	return slices.DeleteFunc(append([]Table{}, p.Tables...), func(t Table) bool { return t.Pattern })
}

// UnmapPartition replaces all entries by copies without a partition column.
func (p *Postgres) UnmapPartition() {
	p.Tables, p.InFile = slices.Clone(p.Tables), slices.Clone(p.InFile)
	for _, entries := range [][]Table{p.Tables, p.InFile} {
		for i := range entries {
			entries[i].Columns.Partition = ""
		}
	}
}

// ownSchema has walpost's own tables, which no pattern matches.
const ownSchema = "walpost"

// Table returns the entry for a configured table. A pattern in a flag or a variable only selects the table, if the
// file has an entry for it.
func (p *Postgres) Table(schema, name string) (Table, bool) {
	entry, ok := findEntry(p.Tables, schema, name)
	if inFile, found := findEntry(p.InFile, schema, name); found && entry.MatchedBy != nil && p.HasPatterns() {
		inFile.MatchedBy = cmp.Or(inFile.MatchedBy, &Table{Schema: schema, Name: name})
		return inFile, true
	}
	return entry, ok
}

// IsSelected reports whether walpost knows a table only through a pattern or a connector's lists. A table without an
// entry, such as a renamed one, counts if there is any pattern.
func (p *Postgres) IsSelected(schema, name string) bool {
	entry, ok := findEntry(p.InFile, schema, name)
	if !ok {
		entry, ok = findEntry(p.Tables, schema, name)
	}
	isPattern := func(t Table) bool { return t.Pattern || t.MatchedBy != nil }
	return p.ByLists || isPattern(entry) || !ok && slices.ContainsFunc(slices.Concat(p.Tables, p.InFile), isPattern)
}

// findEntry returns the entry that names a table, or else a copy of the first pattern that matches.
func findEntry(entries []Table, schema, name string) (entry Table, ok bool) {
	reserved := schema == ownSchema || pg.IsDrillSchema(schema)
	for i := range entries {
		switch t := &entries[i]; {
		case !t.Pattern && t.Schema == schema && t.Name == name:
			return *t, true
		case t.Pattern && !ok && !reserved && matchWildcards(t.Schema, schema) && matchWildcards(t.Name, name):
			entry, ok = *t, true
			entry.Schema, entry.Name, entry.Pattern, entry.MatchedBy = schema, name, false, t
		}
	}
	return entry, ok
}

// EntryName is the name of the table's entry in the configuration, which may be a pattern.
func (t Table) EntryName() string { return cmp.Or(t.MatchedBy, &t).String() }

// matchWildcards reports whether pattern, in which * stands for any characters, matches all of name.
func matchWildcards(pattern, name string) bool {
	prefix, pattern, wild := strings.Cut(pattern, "*")
	name, ok := strings.CutPrefix(name, prefix)
	if !ok || !wild {
		return ok && name == ""
	}
	for {
		part, rest, more := strings.Cut(pattern, "*")
		if !more {
			return strings.HasSuffix(name, part)
		}
		if _, name, ok = strings.Cut(name, part); !ok {
			return false
		}
		pattern = rest
	}
}

// quotePart writes a schema or a name so that parseTable reads it back.
func (t Table) quotePart(part string) string {
	if t.Pattern && strings.Contains(part, "*") && !strings.ContainsAny(part, `". ,`) {
		return part
	}
	return pg.QuoteIfNeeded(part)
}

// checkPatterns refuses a pattern where one table, or another way to select tables, is expected.
func (l *loader) checkPatterns() {
	switch {
	case !l.cfg.Postgres.HasPatterns():
	case l.cfg.Source == SourcePoll:
		l.failAt("postgres.tables", "source poll reads one table, so it takes no pattern", "name the table in full")
	case l.cfg.Debezium.Enabled() && l.set("postgres.tables"):
		l.failAt("postgres.tables", "a pattern is set together with a Debezium connector", "select the tables with table.include.list")
	}
}
