package checkpoint

import (
	"embed"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// sqlFiles has the statements. Each follows a line "-- name: NAME" and its comment, and takes its parameters as
// @name. Three kinds of placeholders are filled before it is sent:
//
//	{{stored.Tables(g.tables)}}           an entry of expressions, here stored.TablesSQL("g.tables")
//	{{if ledger}} ... {{else}} ... {{end}}  a feature that the server or the role may lack; see query.without
//	{{table}}                             text that cannot be a parameter; see query.fill
//
// The tests prepare every variant of every statement, and compare its parameters with those of its callers.
//
//go:embed sql
var sqlFiles embed.FS

// expressions are the SQL expressions that other code owns, mostly the encoders and decoders of packed values.
var expressions = map[string]any{
	"BackfillColumns":             func() string { return backfillColumns },
	"Filled":                      func() string { return FilledSQL },
	"stored.MayRelay":             stored.MayRelaySQL,
	"Current":                     func() string { return Current },
	"DeletedTopicsSQL":            func() string { return DeletedTopicsSQL },
	"KeepOrigin":                  func() string { return keepOriginSQL },
	"Leased":                      func() string { return Leased },
	"pg.AdvisoryLock":             func() string { return pg.AdvisoryLock },
	"pg.NeverTruncated":           pg.NeverTruncated,
	"pg.RowAge":                   pg.RowAge,
	"pg.Server":                   func() string { return pg.ServerSQL },
	"pg.WrittenSince":             pg.WrittenSince,
	"stored.DeletedTopic":         stored.DeletedTopicSQL,
	"stored.DumpedTable":          stored.DumpedTableSQL,
	"stored.IsCursor":             stored.IsCursorSQL,
	"stored.MarkHasTable":         stored.MarkHasTableSQL,
	"stored.MarkHasUnpublished":   stored.MarkHasUnpublishedSQL,
	"stored.MarkTables":           stored.MarkTablesSQL,
	"stored.MarkWithUnpublished":  stored.MarkWithUnpublishedSQL,
	"stored.PartitionNames":       stored.PartitionNamesSQL,
	"stored.Partitions":           stored.PartitionsSQL,
	"stored.PartitionsExcept":     stored.PartitionsExceptSQL,
	"stored.SameRelay":            stored.SameRelaySQL,
	"stored.ShareCursor":          stored.ShareCursorSQL,
	"stored.StatsPeriod":          stored.StatsPeriodSQL,
	"stored.StatsPeriodContinues": stored.StatsPeriodContinuesSQL,
	"stored.Tables":               stored.TablesSQL,
	"stored.TopicID":              stored.TopicIDSQL,
	"stored.TopicIDIn":            stored.TopicIDInSQL,
	"stored.Version":              stored.VersionSQL,
}

// keepOriginSQL is the assignment that every update of walpost.checkpoint needs, unless it declares the row original.
// An original row stays original, and the origin of a row from a dump becomes unknown.
const keepOriginSQL = "written_by = case when checkpoint.written_by::xid = checkpoint.xmin then pg_current_xact_id() end"

// feature is the condition of an {{if}} placeholder. A statement has all features unless it is told otherwise.
type feature string

const (
	featureWAL         feature = "wal"         // positions are LSNs, and not those of a cursor
	featureWALFile     feature = "wal_file"    // the server allows pg_walfile_name
	featureLedger      feature = "ledger"      // the role can read walpost.cleaned
	featurePieces      feature = "pieces"      // values are staged in walpost.quarantine_part
	featureTransaction feature = "transaction" // a transaction is open
)

// statements returns the templates by name. A name has several if they are always sent together.
var statements = sync.OnceValue(func() map[string][]string {
	byName := make(map[string][]string)
	files, _ := fs.Glob(sqlFiles, "sql/*.sql") // the pattern is valid
	for _, file := range files {
		for _, entry := range strings.Split("\n"+readSQL(file), "\n-- name: ")[1:] {
			name, text, _ := strings.Cut(entry, "\n")
			byName[name] = splitStatements(text)
		}
	}
	return byName
})

func readSQL(file string) string {
	text, err := sqlFiles.ReadFile(file)
	if err != nil {
		panic(err)
	}
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}

// splitStatements splits a script at the semicolons that end lines, and drops the comment lines. It leaves the
// bodies of functions and blocks as they are.
func splitStatements(script string) (list []string) {
	var text strings.Builder
	quoted := false
	for line := range strings.Lines(script) {
		trimmed := strings.TrimSpace(line)
		if !quoted && (trimmed == "" || strings.HasPrefix(trimmed, "--")) {
			continue
		}
		text.WriteString(line)
		if strings.Contains(line, "$$") || strings.Contains(line, "$walpost$") {
			quoted = !quoted
		}
		if !quoted && strings.HasSuffix(trimmed, ";") {
			list = append(list, strings.TrimSuffix(strings.TrimSpace(text.String()), ";"))
			text.Reset()
		}
	}
	return list
}

var conditional = regexp.MustCompile(`(?s)\{\{if (\w+)\}\}(.*?)(?:\{\{else\}\}(.*?))?\{\{end\}\}`)

// render fills the placeholders of a template. It panics if it cannot fill one, which is a mistake in this package.
func render(template string, lacking []feature, texts map[string]string) string {
	if !strings.Contains(template, "{{") {
		return template
	}
	sql := conditional.ReplaceAllStringFunc(template, func(placeholder string) string {
		parts := conditional.FindStringSubmatch(placeholder)
		if slices.Contains(lacking, feature(parts[1])) {
			return parts[3]
		}
		return parts[2]
	})
	// Going backwards fills inner placeholders first, and never takes a user's text for a placeholder.
	for start := strings.LastIndex(sql, "{{"); start >= 0; start = strings.LastIndex(sql[:start], "{{") {
		placeholder, rest, _ := strings.Cut(sql[start+2:], "}}")
		text, given := texts[placeholder]
		if !given {
			text = expand(placeholder)
		}
		sql = sql[:start] + text + rest
	}
	return sql
}

// expand returns the expression for a placeholder of the form name(arguments).
func expand(placeholder string) string {
	name, arguments, _ := strings.Cut(strings.TrimSuffix(placeholder, ")"), "(")
	switch expression := expressions[name].(type) {
	case func() string:
		return expression()
	case func(string) string:
		return expression(arguments)
	case func(string, string) string:
		first, second, _ := strings.Cut(arguments, ", ")
		return expression(first, second)
	}
	panic("checkpoint: nothing fills {{" + placeholder + "}}")
}
