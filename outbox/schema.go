package outbox

import (
	"archive/zip"
	"bytes"
	"embed"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

//go:embed sql/*.sql
var texts embed.FS

// Part is something that the package needs in a database. Parts can be added.
type Part uint

// The parts.
const (
	// Guard is the schema walpost and the function that keeps an outbox
	// append-only. Every database with an outbox needs it once.
	Guard Part = 1 << iota
	// Table is the outbox itself, with its triggers.
	Table
	// Counter is what NextVersions counts in.
	Counter
	// Consumption is what a Consumer keeps in its own database.
	Consumption

	// Writing is everything for a service that writes events.
	Writing = Guard | Table | Counter
)

// SchemaOptions say what tables there shall be. The zero value is a database of
// a service that writes and consumes.
type SchemaOptions struct {
	// Parts; 0 means Writing and Consumption.
	Parts Part
	// Table is the outbox, as name or schema.name; outbox_events.
	Table string
	// Payload is the type of its payload column: jsonb, json, text or bytea.
	// json keeps the bytes as they were written; jsonb keeps the value.
	Payload string
	// Schema of the consumer's tables; the first one of the search path if empty.
	Schema string

	// CheckByTrigger makes a new outbox enforce its rules with one trigger instead of check
	// constraints. The same rows are refused, and a single insert costs the server less, but COPY
	// costs more. An existing table is not converted: see docs/reference/outbox-checks.md.
	CheckByTrigger bool
}

// payloads are the types that the payload column can have.
var payloads = []string{"jsonb", "json", "text", "bytea"}

// bounds refuse a payload that PostgreSQL prints with more than 12 MiB, or cannot print at all. A relay takes
// no more by default, and all other events would wait while it reads such a row. In jsonb 1e131071 has 16 bytes,
// and 131,072 digits. The method double ends the statement with an error: to say that a row violates a
// constraint, the server would print it.
var bounds = map[string]string{
	"jsonb": `not jsonb_path_exists(new.payload, '$.** ? (@ >= 1e1000 || @ <= -1e1000).double()') and octet_length(new.payload::text) <= 12582912`,
	"json":  `octet_length(new.payload::text) <= 12582912`,
	"text":  `octet_length(new.payload) <= 12582912`,
	"bytea": `octet_length(new.payload) <= 6291456`,
}

// object is what a migration makes: one entry of the version table.
type object struct {
	part  Part
	title string          // of its file
	table pgx.Identifier  // by which it is known to be there
	steps [][]string      // the statements from each version to the next
	needs map[string]bool // columns without which a table is not ours

	// sufficient is the version from which this package works without the later steps; 0 if it needs all.
	sufficient int
}

// objects returns the objects of the chosen parts.
func (o SchemaOptions) objects() ([]object, error) {
	if o.Parts == 0 {
		o.Parts = Writing | Consumption
	}
	if o.Table == "" {
		o.Table = "outbox_events"
	}
	if o.Payload == "" {
		o.Payload = payloads[0]
	}
	if !slices.Contains(payloads, o.Payload) {
		return nil, &Error{Text: fmt.Sprintf("invalid payload type %q", o.Payload), HintText: "choose one of " + strings.Join(payloads, ", ")}
	}
	table, err := parseTable(o.Table)
	if err != nil {
		return nil, err
	}
	schema, err := prefix(o.Schema)
	if err != nil {
		return nil, err
	}
	processed := pgx.Identifier{"processed_events"}
	if o.Schema != "" {
		processed = pgx.Identifier{o.Schema, "processed_events"}
	}
	name := table[len(table)-1]
	function := append(slices.Clone(table[:len(table)-1]), derivedName(name, "_walpost"))
	checks := rules(name, o.Payload)
	constraints := constraintsSQL(checks)
	if o.CheckByTrigger {
		constraints = ""
	}
	fill := strings.NewReplacer(append(revokePlaceholders(table.Sanitize(), schema),
		"{table}", table.Sanitize(), "{payload}", o.Payload, "{schema}", schema,
		"{constraints}", constraints, "{tests}", testsSQL(checks), "{function}", function.Sanitize(),
		// The name tells Write which constraint it was, and fits whatever the
		// table is called.
		"{versions}", pgx.Identifier{derivedName(name, "_versions")}.Sanitize())...)
	create := read("table", fill)
	if o.CheckByTrigger {
		// The function outlives a dropped table, so it is replaced, and taken from its previous owner.
		create = append(create, read("checks", fill)...)
	}
	all := []object{
		{part: Guard, title: "guard", table: pgx.Identifier{"walpost", "append_only"}, steps: [][]string{read("guard", fill)}},
		{part: Table, title: "outbox", table: table, steps: [][]string{create}, needs: set(columns)},
		{part: Counter, title: "counter", table: pgx.Identifier{"walpost", "aggregate_versions"}, steps: [][]string{read("counter", fill)}},
		consumerObject(processed, fill),
	}
	return slices.DeleteFunc(all, func(b object) bool { return o.Parts&b.part == 0 }), nil
}

func set(names []string) map[string]bool {
	m := make(map[string]bool, len(names))
	for _, n := range names {
		m[n] = true
	}
	return m
}

// read gives the statements of a file: each ends with a semicolon and a blank
// line.
func read(name string, fill *strings.Replacer) []string {
	text, err := texts.ReadFile("sql/" + name + ".sql")
	if err != nil {
		panic("outbox: " + err.Error()) // not built in
	}
	list := strings.Split(strings.TrimSpace(string(text)), ";\n\n")
	for i := range list {
		list[i] = fill.Replace(strings.TrimSuffix(list[i], ";"))
	}
	return list
}

// Statements gives the statements that make everything, in order, without
// semicolons. What is there already is not looked for.
func Statements(o SchemaOptions) ([]string, error) {
	objects, err := o.objects()
	if err != nil {
		return nil, err
	}
	var list []string
	for _, b := range objects {
		for _, step := range b.steps {
			list = append(list, step...)
		}
	}
	return list, nil
}

// SQL is Statements as one text, for an administrator with more rights or another tool.
func SQL(o SchemaOptions) (string, error) {
	list, err := Statements(o)
	if err != nil {
		return "", err
	}
	return text(list), nil
}

func text(list []string) string {
	var b strings.Builder
	for i, s := range list {
		if i > 0 && strings.HasPrefix(s, "create table") {
			b.WriteByte('\n')
		}
		b.WriteString(s + ";\n")
	}
	return b.String()
}

// FS holds the same text as numbered files, such as 00001_walpost_guard.up.sql,
// as goose, golang-migrate and Atlas take them. There are no files that go back:
// dropping an outbox loses events. Choose between a tool's bookkeeping and
// Migrate's; Migrate takes over what it finds.
//
// Call FS once for Writing and once for Consumption, and give each its own version table:
// goose.WithTableName, or MigrationsTable in golang-migrate. The files are numbered from 1, so in a
// table shared with other migrations, a tool silently skips those whose numbers it has recorded.
// The numbers also depend on Parts, so never change the Parts of a version table.
// See docs/examples/migrations/README.md.
//
// The last file of Consumption installs all functions, so always apply the files to the end. When a release
// appends a file, the functions move there and the checksum of the previous file changes. Some files have no statement.
func FS(o SchemaOptions) (fs.FS, error) {
	objects, err := o.objects()
	if err != nil {
		return nil, err
	}
	// A zip archive in memory is a complete file system.
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	number := 0
	for _, object := range objects {
		for i, step := range object.steps {
			number++
			title := object.title
			if i > 0 {
				title = fmt.Sprint(title, "_", i+1)
			}
			f, err := w.Create(fmt.Sprintf("%05d_walpost_%s.up.sql", number, title))
			if err != nil {
				return nil, err
			}
			// The comments are goose's; a function body has semicolons of its own.
			if _, err := fmt.Fprintf(f, "-- +goose Up\n-- +goose StatementBegin\n%s-- +goose StatementEnd\n", text(step)); err != nil {
				return nil, err
			}
		}
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return zip.NewReader(bytes.NewReader(b.Bytes()), int64(b.Len()))
}
