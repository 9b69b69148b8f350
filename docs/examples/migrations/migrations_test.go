package migrations

import (
	"crypto/rand"
	"database/sql"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/jackc/pgx/v5"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/walpost/walpost/outbox"
)

// schemaSQL describes the columns, indexes, views and functions, apart from version tables.
const schemaSQL = `
select coalesce(string_agg(name || ' ' || md5(definition), e'\n' order by name, definition), '')
from (select table_schema, table_name, concat_ws(' ', column_name, data_type, is_nullable) from information_schema.columns
      union all select schemaname, tablename, indexdef from pg_indexes
      union all select schemaname, viewname, definition from pg_views where schemaname = 'public'
      union all select pronamespace::regnamespace::name, proname, prosrc from pg_proc) objects (schema, name, definition)
where schema in ('public', 'walpost') and name !~ '_version$|^schema_migrations$|^outbox_schema$'`

func TestSeparateVersionTables(t *testing.T) {
	for _, tool := range tools {
		t.Run(tool.name, func(t *testing.T) {
			want := wantedSchema(t, 2)
			db := emptyDatabase(t)
			check(t, tool.upShared(t.Context(), db, ownFiles(1)))
			tool.upAll(t, db, 2)
			tool.upAll(t, db, 2)
			requireSchema(t, db, want)
		})
	}
}

// TestContinuingFromARecordedNumber starts with a version table that records only the consumer's first files.
func TestContinuingFromARecordedNumber(t *testing.T) {
	consumption := must(outbox.FS(outbox.SchemaOptions{Parts: outbox.Consumption}))
	want := wantedSchema(t, 1)
	for _, tool := range tools {
		for _, number := range []int{1, 8, 10, 11, 12} {
			t.Run(fmt.Sprint(tool.name, "/", number), func(t *testing.T) {
				db := emptyDatabase(t)
				check(t, tool.upShared(t.Context(), db, firstFiles(consumption, number)))
				must(db.Exec("alter table " + tool.defaultTable + " rename to " + versionTables[outbox.Consumption]))
				tool.upAll(t, db, 1)
				requireSchema(t, db, want)
			})
		}
	}
}

func TestReadmeShowsTheCode(t *testing.T) {
	_, code, found := strings.Cut(readFile("goose.go"), "\n)\n\n")
	if !found || !strings.Contains(readFile("README.md"), "```go\n"+code+"```") {
		t.Error("README.md differs from goose.go")
	}
}

// upAll applies the library's parts, and then the service's first migrations.
func (tool tool) upAll(t *testing.T, db *sql.DB, own int) {
	t.Helper()
	for part, versionTable := range versionTables {
		check(t, tool.upPart(t.Context(), db, part, versionTable))
	}
	check(t, tool.upShared(t.Context(), db, ownFiles(own)))
}

// ownFiles returns a service's migrations, each of which creates a table.
func ownFiles(count int) fstest.MapFS {
	files := fstest.MapFS{}
	for version := 1; version <= count; version++ {
		text := fmt.Appendf(nil, "-- +goose Up\ncreate table own_%d (id int);\n", version)
		files[fmt.Sprintf("%05d_own.up.sql", version)] = &fstest.MapFile{Data: text}
	}
	return files
}

func firstFiles(all fs.FS, count int) fstest.MapFS {
	files := fstest.MapFS{}
	for _, entry := range must(fs.ReadDir(all, "."))[:count] {
		files[entry.Name()] = &fstest.MapFile{Data: must(fs.ReadFile(all, entry.Name()))}
	}
	return files
}

func runByHand(db *sql.DB, files fstest.MapFS) {
	for _, file := range files {
		must(db.Exec(string(file.Data)))
	}
}

func migrateWithLibrary(t *testing.T) {
	t.Helper()
	conn := must(pgx.Connect(t.Context(), os.Getenv("DATABASE_URL")))
	defer func() { _ = conn.Close(t.Context()) }()
	_, err := outbox.Migrate(t.Context(), conn, outbox.MigrateOptions{})
	check(t, err)
}

// emptyDatabase creates a database beside that of DATABASE_URL, and points the variable to it during the test.
func emptyDatabase(t *testing.T) *sql.DB {
	t.Helper()
	dsn := os.Getenv("DATABASE_URL")
	if dsn == "" {
		t.Fatal("DATABASE_URL must be set: see README.md")
	}
	name := "migrations_" + strings.ToLower(rand.Text())
	server := must(sql.Open("pgx", dsn))
	must(server.Exec("create database " + name))
	address := must(url.Parse(dsn))
	address.Path = name
	t.Setenv("DATABASE_URL", address.String())
	db := must(sql.Open("pgx", address.String()))
	t.Cleanup(func() {
		check(t, db.Close())
		must(server.Exec("drop database " + name + " with (force)"))
		check(t, server.Close())
	})
	return db
}

// wantedSchema returns the schema that the library and the service's first migrations create without a tool.
func wantedSchema(t *testing.T, own int) string {
	t.Helper()
	db := emptyDatabase(t)
	migrateWithLibrary(t)
	runByHand(db, ownFiles(own))
	var schema string
	check(t, db.QueryRow(schemaSQL).Scan(&schema))
	return schema
}

func requireSchema(t *testing.T, db *sql.DB, want string) {
	t.Helper()
	var got string
	check(t, db.QueryRow(schemaSQL).Scan(&got))
	for line := range strings.Lines(want) {
		if !strings.Contains(got, line) {
			t.Errorf("missing or different: %s", line)
		}
	}
	if got != want {
		t.Fatal("the schema differs from the one that Migrate creates")
	}
}

func readFile(name string) string { return string(must(os.ReadFile(name))) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
