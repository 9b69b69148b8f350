package config

import (
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

// maxName is the longest identifier PostgreSQL keeps (NAMEDATALEN - 1).
const maxName = 63

// defaultSchema is that of a table named without one.
const defaultSchema = "public"

// Table is one outbox table. The names are those of the catalogue: upper case
// stays upper case.
type Table struct {
	Schema  string   `json:"schema"`
	Name    string   `json:"name"`
	Columns Columns  `json:"columns,omitzero"`
	Headers []Header `json:"headers,omitempty"`
	// HeaderValues are the headers that no column gives.
	HeaderValues []HeaderValue `json:"header_values,omitempty"`
	// Pattern says that each * in Schema and Name stands for any characters.
	Pattern bool `json:"pattern,omitempty"`
	// MatchedBy is the pattern from which Postgres.Table has derived this entry, or nil.
	MatchedBy *Table `json:"-"`
	// Ignore lists the columns that are left out of the records on purpose.
	Ignore []string `json:"ignore,omitempty"`
	// RetentionCondition replaces Retention.Condition for this table.
	RetentionCondition string `json:"retention_condition,omitempty"`
	// SnapshotCondition selects the rows that the initial snapshot publishes.
	SnapshotCondition string `json:"snapshot_condition,omitempty"`
}

// Columns names the columns with a meaning. An empty name means that the
// column is recognised by its usual names. A column that was renamed has several names,
// each in a line of its own.
type Columns struct {
	ID            string `json:"id,omitempty"`
	AggregateType string `json:"aggregate_type,omitempty"`
	AggregateID   string `json:"aggregate_id,omitempty"`
	Type          string `json:"type,omitempty"`
	Payload       string `json:"payload,omitempty"`
	Timestamp     string `json:"timestamp,omitempty"`
	Partition     string `json:"partition,omitempty"`
	Headers       string `json:"headers,omitempty"` // holds a JSON object of headers
	// OptionalKey says that AggregateID may be NULL, which gives a record without a key.
	OptionalKey bool `json:"optional_key,omitempty"`
}

// Header is a column that becomes a record header.
type Header struct {
	Column   string `json:"column"`
	Name     string `json:"name"`
	Required bool   `json:"required,omitempty"`
	Format   string `json:"format,omitempty"` // replaces Records.TimeFormat
}

// String gives schema.table, quoted where PostgreSQL would quote.
func (t Table) String() string { return t.quotePart(t.Schema) + "." + t.quotePart(t.Name) }

type columnField struct {
	name string
	at   *string
}

// fields lists the columns by the names they have in the file.
func (c *Columns) fields() []columnField {
	return []columnField{
		{"id", &c.ID},
		{"aggregate_type", &c.AggregateType},
		{"aggregate_id", &c.AggregateID},
		{"type", &c.Type},
		{"payload", &c.Payload},
		{"timestamp", &c.Timestamp},
		{"partition", &c.Partition},
		{"headers", &c.Headers},
	}
}

const tableHint = `write schema.table; a name with a dot or a comma in it goes in double quotes: sales."out.box"`

// parseTable reads schema.table or table, each part plain or in double quotes. A * outside of quotes makes it a pattern.
func parseTable(text string) (Table, *Error) {
	bad := newError(quote(text)+" is not a table name", tableHint)
	if strings.Contains(text, "*") {
		bad.Fix = problem.Plain("a pattern is not a regular expression: * stands for any characters, as in tenant_*.outbox")
	}
	var parts []string
	rest, pattern := strings.TrimSpace(text), false
	for {
		part, after, ok := pg.CutIdent(rest)
		if !ok || checkName(part) != nil {
			return Table{}, bad
		}
		parts, pattern = append(parts, part), pattern || rest[0] != '"' && strings.Contains(part, "*")
		if after == "" {
			break
		}
		rest = after[1:]
	}
	switch len(parts) {
	case 1:
		return Table{Schema: defaultSchema, Name: parts[0], Pattern: pattern}, nil
	case 2:
		return Table{Schema: parts[0], Name: parts[1], Pattern: pattern}, nil
	default:
		return Table{}, bad
	}
}

// checkName refuses what can be no identifier.
func checkName(s string) *Error {
	switch {
	case s == "":
		return newError("must not be empty", "give it a name")
	case len(s) > maxName:
		return newError(quote(s)+" is longer than PostgreSQL's 63 bytes", "use the name as PostgreSQL shows it")
	case strings.IndexFunc(s, func(r rune) bool { return r < ' ' || r == 0x7f }) >= 0:
		return newError(quote(s)+" has a control character in it", "use the name as PostgreSQL shows it")
	}
	return nil
}
