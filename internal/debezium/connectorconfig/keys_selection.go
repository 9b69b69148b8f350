package connectorconfig

import (
	"regexp"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/javaregex"
)

// selectionRules say what is captured.
func selectionRules() []rule {
	return []rule{
		{key: "table.include.list", show: true, decide: decideTables},
		{key: "table.exclude.list", decide: patternList("table.include.list", func(r *reading, v []string) { r.spec.TableExclude = v })},
		{key: "schema.include.list", decide: patternList("schema.exclude.list", func(r *reading, v []string) { r.spec.SchemaInclude = v })},
		{key: "schema.exclude.list", decide: patternList("schema.include.list", func(r *reading, v []string) { r.spec.SchemaExclude = v })},
		{key: "column.include.list", decide: func(r *reading, s *setting) verdict { return r.decideColumns(s, true) }},
		{key: "column.exclude.list", decide: func(r *reading, s *setting) verdict { return r.decideColumns(s, false) }},
		{key: "column.mask.*", decide: decideAltered},
		{key: "column.truncate.*", decide: decideAltered},
		{key: "message.key.columns", decide: decideKeyColumns},
	}
}

// patternList takes a list of regular expressions that excludes its twin.
func patternList(twin string, put func(r *reading, v []string)) decide {
	return func(r *reading, s *setting) verdict {
		patterns, bad := r.patterns(s)
		if bad != nil {
			return *bad
		}
		if v, ok := r.connector.get(twin); ok && v != "" && len(patterns) > 0 {
			return refused("set together with "+twin+", which Debezium does not accept", "keep one of them")
		}
		put(r, patterns)
		return same("selects tables by case-insensitive regular expressions that match the whole name")
	}
}

// splitPatterns cuts a list of regular expressions; \, is a comma in one.
func splitPatterns(rest string) []string {
	var list []string
	for start, i := 0, 0; ; i++ {
		switch {
		case i < len(rest)-1 && rest[i] == '\\':
			i++
		case i >= len(rest) || rest[i] == ',':
			if item := strings.TrimSpace(rest[start:min(i, len(rest))]); item != "" {
				list = append(list, strings.ReplaceAll(item, `\,`, ","))
			}
			start = i + 1
		}
		if i >= len(rest) {
			return list
		}
	}
}

// patterns reads a list of regular expressions.
func (r *reading) patterns(s *setting) ([]string, *verdict) {
	list := splitPatterns(s.value)
	for _, pattern := range list {
		if _, err := javaregex.CompileFold(pattern); err != nil {
			v := badPattern(err)
			if len(list) > 1 {
				v.hint += `; escape a comma in an expression as \,`
			}
			return nil, &v
		}
	}
	return list, nil
}

// literal is a name of a table that means itself: the dot between schema and
// table matches itself whether it is escaped or not.
var literal = regexp.MustCompile(`^([a-z_][a-z0-9_]*)\\?\.([a-z_][a-z0-9_]*)$`)

// literalTable gives the table that a pattern means and no other.
func literalTable(pattern string) (string, bool) {
	m := literal.FindStringSubmatch(pattern)
	if m == nil {
		return "", false
	}
	return m[1] + "." + m[2], true
}

// literalTables gives the tables of a list, if every pattern means one.
func literalTables(patterns []string) []string {
	var tables []string
	for _, p := range patterns {
		t, ok := literalTable(p)
		if !ok {
			return nil
		}
		if !slices.Contains(tables, t) {
			tables = append(tables, t)
		}
	}
	return tables
}

// matchesAny says that one of the patterns, which compile, matches all of name.
func matchesAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool {
		re, err := javaregex.CompileFold(p)
		return err == nil && re.MatchWhole(name)
	})
}

// inSchemas drops the tables whose schema the lists of schemas leave out; nil
// when they cannot be read.
func (r *reading) inSchemas(tables []string) []string {
	for _, key := range []string{"schema.include.list", "schema.exclude.list"} {
		s := r.connector.byKey[key]
		if s == nil {
			continue
		}
		patterns, bad := r.patterns(s)
		if bad != nil || s.unresolved != nil {
			return nil
		}
		if len(patterns) == 0 {
			continue
		}
		tables = slices.DeleteFunc(tables, func(table string) bool {
			schema, _, _ := strings.Cut(table, ".")
			return matchesAny(patterns, schema) != (key == "schema.include.list")
		})
	}
	return tables
}

func decideTables(r *reading, s *setting) verdict {
	v := patternList("table.exclude.list", func(r *reading, v []string) { r.spec.TableInclude = v })(r, s)
	if v.severity == SeverityRefused {
		return v
	}
	if len(r.spec.TableInclude) == 0 {
		listed := r.set("schema.include.list") || r.set("schema.exclude.list") || r.set("table.exclude.list")
		if r.partial && !listed {
			return same("postgres.tables selects the tables")
		}
		const does = "walpost starts only if every captured table has the router's columns"
		if listed || r.predicateSet() {
			return same(does)
		}
		return advised("every table of the database is captured; "+does, "Debezium starts, but fails at the first change to a non-outbox table",
			"name the outbox table in table.include.list")
	}
	database := r.leaveOutDatabase()
	if tables := r.inSchemas(literalTables(r.spec.TableInclude)); len(tables) > 0 {
		r.over("postgres.tables", strings.Join(tables, ","), s)
		if v.does = "the outbox tables"; r.set(r.aliasPrefix() + "predicate") {
			v.does = "captured tables; the router's predicate selects the outbox tables among them"
		}
	}
	if database != "" {
		var list []string
		for _, pattern := range r.spec.TableInclude {
			list = append(list, strings.ReplaceAll(pattern, ",", `\,`))
		}
		s.raw = strings.Join(list, ",") // for Convert
		return differs(Honoured, v.does+", ignoring the database prefix in their names", "Debezium matches against schema.table and finds no table",
			"leave "+database+" out of the list")
	}
	return v
}

// leaveOutDatabase takes the name of the database away from those of tables, which have none
// on PostgreSQL.
func (r *reading) leaveOutDatabase() (found string) {
	database := r.value("database.dbname", "")
	for i, pattern := range r.spec.TableInclude {
		rest, ok := strings.CutPrefix(pattern, database+".")
		if !ok {
			rest, ok = strings.CutPrefix(pattern, database+`\.`)
		}
		if _, whole := literalTable(rest); database != "" && ok && whole {
			r.spec.TableInclude[i], found = rest, database+"."
		}
	}
	return found
}

// decideColumns takes a list of columns. Whether it hides one that the router uses can be
// known here of tables that are named literally, and of others at the start.
func (r *reading) decideColumns(s *setting, include bool) verdict {
	patterns, bad := r.patterns(s)
	if bad != nil {
		return *bad
	}
	const hint = "remove it: the router reads only the columns that it needs"
	if len(patterns) == 0 {
		return moot("the list is empty")
	}
	twin := "column.include.list"
	if include {
		twin = "column.exclude.list"
	}
	if v, ok := r.connector.get(twin); ok && v != "" {
		return refused("set together with "+twin+", which Debezium does not accept", "keep one of them")
	}
	r.spec.Router.Columns, r.spec.Router.OnlyColumns = patterns, include
	tables := literalTables(splitList(r.value("table.include.list", "")))
	if r.set(r.aliasPrefix() + "predicate") {
		tables = nil // some may not come to the router
	}
	for _, table := range tables {
		for _, column := range r.usedColumns() {
			if matchesAny(patterns, table+"."+column) != include {
				return refused("it excludes column "+column+" of "+table+", which the router uses", hint)
			}
		}
	}
	return same("excludes only columns that the router does not use")
}

// decideAltered takes columns whose values are masked or cut, as long as none of them gets
// into a record.
func decideAltered(r *reading, s *setting) verdict {
	patterns, bad := r.patterns(s)
	if bad != nil {
		return *bad
	}
	const why, hint = "it alters the row before the router sees it", "remove it, or have the application write only data that consumers may see"
	tables := literalTables(splitList(r.value("table.include.list", "")))
	if len(tables) == 0 || r.set(r.aliasPrefix()+"predicate") {
		return refused(why, hint)
	}
	for _, table := range tables {
		for _, column := range r.usedColumns() {
			if matchesAny(patterns, table+"."+column) {
				return refused(why, hint)
			}
		}
	}
	return ignored("the router uses none of these columns")
}

// decideKeyColumns reads table:column,column;table:column with regular expressions.
func decideKeyColumns(r *reading, s *setting) verdict {
	for item := range strings.SplitSeq(s.value, ";") {
		table, columns, ok := strings.Cut(strings.TrimSpace(item), ":")
		if !ok && strings.TrimSpace(item) == "" {
			continue
		}
		if !ok || columns == "" {
			return refused("Debezium does not accept this form", "use schema.table:column,column;schema.table:column")
		}
		for column := range strings.SplitSeq(columns, ",") {
			pattern := table + "." + strings.TrimSpace(column)
			if _, err := javaregex.CompileFold(pattern); err != nil {
				return refused(err.Error(), problem.HintOr(err, ""))
			}
			r.spec.Router.KeyColumns = append(r.spec.Router.KeyColumns, pattern)
		}
	}
	if r.set(r.aliasPrefix() + "predicate") {
		return same("record key of changes that bypass the router")
	}
	return ignored("sets the key of the change event, which the router replaces")
}
