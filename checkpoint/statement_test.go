package checkpoint

import (
	"crypto/sha256"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

var (
	parameter    = regexp.MustCompile(`@([a-z]\w*)`)
	anyCondition = regexp.MustCompile(`\{\{if (\w+)\}\}`)
)

// submatches returns the distinct values of a pattern's group in a named statement.
func submatches(pattern *regexp.Regexp, name string) (list []string) {
	for _, m := range pattern.FindAllStringSubmatch(strings.Join(statements()[name], "\n"), -1) {
		list = append(list, m[1])
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// variants returns a statement with every combination of its features.
func variants(t *testing.T, name string) []query {
	known := []feature{featureWAL, featureWALFile, featureLedger, featurePieces, featureTransaction}
	list := []query{{name: name, texts: map[string]string{
		"table": "walpost.gap", "tables": "walpost.gap", "role": "public", "slot": "'orders'", "comment": "a comment", "statements": "null",
	}}}
	for _, f := range submatches(anyCondition, name) {
		if !slices.Contains(known, feature(f)) {
			t.Errorf("%s has the unknown feature %q", name, f)
		}
		for _, q := range list {
			list = append(list, q.without(feature(f)))
		}
	}
	return list
}

func createAllTables(t *testing.T, dsn string, schema []string) {
	testkit.Exec(t, dsn, slices.Concat([]string{"create schema walpost"}, schema, []string{CreateCursor, CreateWorkers})...)
}

func TestEveryStatementPrepares(t *testing.T) {
	t.Parallel()
	// The entries that are only parts of statements.
	context := map[string]string{
		"sequenceBehind":      "select %s",
		"noteRecreatedCursor": "with made as (select * from walpost.poll_cursor), %s",
	}
	for _, major := range testkit.Majors(t) {
		dsn := testkit.Postgres(t, major).NewDB(t)
		createAllTables(t, dsn, Statements())
		conn := testkit.Connect(t, dsn)
		for name := range statements() {
			for _, q := range variants(t, name) {
				for _, sql := range q.list() {
					if format, isPart := context[name]; isPart {
						sql = fmt.Sprintf(format, sql)
					}
					sql, _, err := pgx.NamedArgs{}.RewriteQuery(t.Context(), conn, sql, nil)
					must.OK(t, err)
					if _, err := conn.PgConn().Prepare(t.Context(), "", sql, nil); err != nil {
						t.Errorf("PostgreSQL %d, %s without %q: %v", major, name, q.lacking, err)
					}
				}
			}
		}
	}
}

func TestEveryStatementHasOneNameAndAComment(t *testing.T) {
	t.Parallel()
	files, err := fs.Glob(sqlFiles, "sql/*.sql")
	must.OK(t, err)
	names := 0
	for _, file := range files {
		for _, m := range regexp.MustCompile(`(?m)^-- name: (.*)\n(.*)`).FindAllStringSubmatch(readSQL(file), -1) {
			if names++; !strings.HasPrefix(m[2], "-- "+m[1]+" ") {
				t.Errorf("%s: no comment begins with %s", file, m[1])
			}
		}
	}
	if names != len(statements()) || names < 100 {
		t.Errorf("%d statements have %d names", names, len(statements()))
	}
}

// TestCallersMatchStatements compares each call of bind with the parameters of its statement, so that a mistake on a rare
// path does not wait for that path to run.
func TestCallersMatchStatements(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("*.go")
	must.OK(t, err)
	unused := maps.Clone(statements())
	for _, file := range slices.DeleteFunc(files, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		code, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		must.OK(t, err)
		for node := range ast.Preorder(code) {
			name, given, complete := parseBind(node)
			if name == "" {
				continue
			}
			delete(unused, name)
			if len(statements()[name]) == 0 {
				t.Errorf("%s: no statement is named %s", file, name)
			} else if diff := cmp.Diff(submatches(parameter, name), given); diff != "" && complete {
				t.Errorf("%s: the parameters of %s (-statement +caller):\n%s", file, name, diff)
			}
		}
	}
	if len(unused) > 0 {
		t.Errorf("nothing uses %q", slices.Sorted(maps.Keys(unused)))
	}
}

// parseBind returns the statement and the sorted parameters of a call of bind, Store.bind or Selection.bind. complete is
// false if the parameters are not a literal.
func parseBind(node ast.Node) (name string, given []string, complete bool) {
	call, ok := node.(*ast.CallExpr)
	if !ok || len(call.Args) < 2 {
		return "", nil, false
	}
	function, _ := call.Fun.(*ast.Ident)
	method, isMethod := call.Fun.(*ast.SelectorExpr)
	if isMethod {
		function = method.Sel
	}
	literal, ok := call.Args[0].(*ast.BasicLit)
	if !ok || function == nil || function.Name != "bind" {
		return "", nil, false
	}
	name, _ = strconv.Unquote(literal.Value)
	if isMethod && len(call.Args) == 3 {
		given = []string{"slot", "numbers", "topic", "reason", "after"}
	} else if isMethod {
		given = slices.DeleteFunc(submatches(parameter, name), func(p string) bool { return p != "slot" && p != "epoch" })
	}
	switch last := call.Args[len(call.Args)-1].(type) {
	case *ast.Ident:
		complete = last.Name == "nil"
	case *ast.CompositeLit:
		complete = true
		for _, element := range last.Elts {
			key, _ := strconv.Unquote(element.(*ast.KeyValueExpr).Key.(*ast.BasicLit).Value)
			given = append(given, key)
		}
	}
	if slices.Sort(given); len(given) == 0 {
		given = nil
	}
	return name, given, complete
}

func TestFilledTextStaysText(t *testing.T) {
	t.Parallel()
	const role = `"{{tables}} {{if wal}}x{{end}} {{pg.Server()}}"`
	for _, statement := range Grants(role) {
		if !strings.HasSuffix(statement, " to "+role) {
			t.Errorf("the role was changed: %s", statement)
		}
	}
}

func TestReleasedMigrationsAreUnchanged(t *testing.T) {
	t.Parallel()
	for i, want := range []string{
		"75f3611ec4898673fcf594f68c7ee6c93b1490da0599e3a7867f9e88b0cd8b56",
		"f60bacc81f8eaa99bb08e24f1a26311e156fcef59b9bda4f7d9d728f79be9b67",
		"3cf22472551bedb6ff6192d35692d6316ac0c90ab25518ca326c385c79c5d65a",
		"f5fdb043310c4916227e7550ee9374d296dd5df93efc6bbf4414c7a6355b8430",
		"89a6ac6a5022a862ba838225c7524fdffc0c3fc9067433c0537b8205625e5286",
	} {
		if got := fmt.Sprintf("%x", sha256.Sum256([]byte(readSQL(migrations[i])))); got != want {
			t.Errorf("%s has changed: add a migration instead", migrations[i])
		}
	}
}

func TestMigrationsGiveTheSchema(t *testing.T) {
	t.Parallel()
	const objects = `select array(
		select concat_ws(' ', table_name, column_name, udt_name, is_nullable, column_default, identity_generation) from information_schema.columns where table_schema = 'walpost'
		union all select concat_ws(' ', relname, reloptions::text, obj_description(oid, 'pg_class')) from pg_class where relnamespace = 'walpost'::regnamespace
		union all select conrelid::regclass || ' ' || pg_get_constraintdef(oid) from pg_constraint where connamespace = 'walpost'::regnamespace
		union all select indexdef from pg_indexes where schemaname = 'walpost'
		union all select pg_get_functiondef(oid) from pg_proc where pronamespace = 'walpost'::regnamespace
		union all select pg_get_triggerdef(oid) from pg_trigger
		order by 1)`
	server := testkit.Postgres(t, 0)
	var got [2][]string
	for i, schema := range [][]string{Statements(), Upgrade()} {
		dsn := server.NewDB(t)
		createAllTables(t, dsn, schema)
		must.OK(t, testkit.Connect(t, dsn).QueryRow(t.Context(), objects).Scan(&got[i]))
	}
	if diff := cmp.Diff(got[0], got[1]); diff != "" || len(got[0]) < 200 {
		t.Errorf("%d objects (-sql/schema +sql/migrations):\n%s", len(got[0]), diff)
	}
}

func TestCurrentRequiresEveryColumn(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, append([]string{"create schema walpost"}, Statements()...)...)
	conn := testkit.Connect(t, dsn)
	rows, _ := conn.Query(t.Context(), `select table_name::text, column_name::text from information_schema.columns where table_schema = 'walpost'`)
	columns, err := pgx.CollectRows(rows, pgx.RowToStructByPos[struct{ Table, Name string }])
	must.OK(t, err)
	var optional []string
	for _, c := range columns {
		tx, err := conn.Begin(t.Context())
		must.OK(t, err)
		_, err = tx.Exec(t.Context(), fmt.Sprintf("alter table walpost.%q rename column %q to renamed", c.Table, c.Name))
		must.OK(t, err)
		var current bool
		must.OK(t, tx.QueryRow(t.Context(), "select "+Current).Scan(&current))
		must.OK(t, tx.Rollback(t.Context()))
		if current {
			optional = append(optional, c.Table+"."+c.Name)
		}
	}
	if len(optional) > 0 {
		t.Errorf("these columns are not required: %v", optional)
	}
}
