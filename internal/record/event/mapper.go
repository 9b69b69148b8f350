package event

import (
	"fmt"
	"slices"
	"sync"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
)

// Table is one configured outbox table.
type Table struct {
	Name    string // schema.table as configured, for people; made of the two when empty
	Schema  string // public when empty
	Table   string
	Columns Columns
	Headers []HeaderColumn
	// Values are headers that no column gives. They follow those of columns.
	Values []HeaderValue
	// TimeFormat is the Format of the timestamp columns that have none of their own.
	TimeFormat string
	// TraceColumn holds the trace context as Java properties. The table may lack it.
	TraceColumn string
	// CloudEvents adds the headers of a CloudEvent.
	CloudEvents bool
}

// HeaderValue is a header whose value is a constant or a template.
type HeaderValue struct{ Name, Value string }

// Columns names the columns that make an event; an empty one is recognised by
// its usual name. One that was renamed has several: see NameSeparator.
type Columns struct {
	ID, AggregateType, AggregateID, Type, Payload string
	// Timestamp becomes the record's timestamp; none means the commit time.
	Timestamp string
	// Partition holds the partition's number; none, or NULL, means by key.
	Partition string
	// Headers holds a JSON object whose members become headers.
	Headers string
	// OptionalKey says that a row whose AggregateID is NULL or empty makes an event without a key.
	OptionalKey bool
}

// HeaderColumn sends one more column as a header.
type HeaderColumn struct {
	Column   string
	Name     string // of the header; the column's when empty
	Required bool   // NULL, or a row that is older than the column, is then a Reject
	Format   string // of a time: rfc3339 or millis
}

// Mapper knows the configured outbox tables. The zero value has none. Tables are only ever added, and it is safe for
// concurrent use.
type Mapper struct {
	mu     sync.Mutex
	tables []Table
	names  []string
	byName map[qualified]int
}

type qualified struct{ schema, table string }

// NewMapper checks the tables, of which there must be at least one, and keeps a
// copy of them. An index of the Mapper is an index of tables.
func NewMapper(tables []Table) (*Mapper, error) {
	if len(tables) == 0 {
		return nil, problem.New("no outbox table is configured", "name one with --table schema.table")
	}
	m := new(Mapper)
	for i, t := range tables {
		if t.Table == "" {
			return nil, problem.New(fmt.Sprintf("outbox table %d has no name", i+1), "name it as schema.table")
		}
		index, err := m.Add(t)
		if err != nil {
			return nil, err
		}
		if index != i {
			return nil, problem.New(fmt.Sprintf("outbox table %s is configured twice", m.names[index]), "remove one of the two")
		}
	}
	return m, nil
}

// Add adds a table unless there is one of its name, and returns the index.
func (m *Mapper) Add(t Table) (index int, err error) {
	if t.Schema == "" {
		t.Schema = "public"
	}
	if t.Name == "" {
		t.Name = t.Schema + "." + t.Table
	}
	if t.Headers, err = checkHeaders(t.Name, t.Headers); err != nil {
		return 0, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	q := qualified{t.Schema, t.Table}
	if index, known := m.byName[q]; known {
		return index, nil
	}
	if m.byName == nil {
		m.byName = make(map[qualified]int)
	}
	m.byName[q] = len(m.tables)
	m.tables, m.names = append(m.tables, t), append(m.names, t.Name)
	return len(m.tables) - 1, nil
}

func checkHeaders(table string, in []HeaderColumn) ([]HeaderColumn, error) {
	seen := map[string]bool{"id": true, "aggregate_type": true, "event_type": true}
	out := make([]HeaderColumn, len(in))
	for i, h := range in {
		if h.Column == "" {
			return nil, problem.New(fmt.Sprintf("outbox table %s: header %d has no column", table, i+1), "name the column that it is taken from")
		}
		if h.Name == "" {
			h.Name = h.Column
		}
		if seen[h.Name] {
			return nil, problem.New(fmt.Sprintf("outbox table %s: header %q is already defined", table, h.Name), "give the header another name")
		}
		seen[h.Name] = true
		out[i] = h
	}
	return out, nil
}

// Lookup finds the configured table of that name.
func (m *Mapper) Lookup(schema, name string) (int, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	i, ok := m.byName[qualified{schema, name}]
	return i, ok
}

// Tables gives the tables as they are used, defaults filled in.
func (m *Mapper) Tables() []Table {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clip(m.tables)
}

// Names returns the Name of each table.
func (m *Mapper) Names() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clip(m.names)
}

// Compile makes the plan by which rows of rel become events of the configured
// table. The two names differ for a partition that is published under its own
// name; which table it belongs to is for the caller to know.
func (m *Mapper) Compile(rel *decoder.Relation, table int) (*Plan, error) {
	tables := m.Tables()
	if table < 0 || table >= len(tables) {
		return nil, fmt.Errorf("compile %s.%s: no table %d, there are %d", rel.Namespace, rel.Name, table, len(tables))
	}
	return compile(rel, &tables[table], uint32(table))
}

// CompileOlder is Compile for rows that may be older than a listed header's column. now are the table's current columns.
func (m *Mapper) CompileOlder(rel *decoder.Relation, table int, now []decoder.Column) (*Plan, error) {
	return compile(rel, m.Tables()[table].withoutAddedHeaders(rel, now), uint32(table))
}
