package config

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

// Condition is a condition on rows, rebuilt from its tokens with every name and string quoted. It cannot call a
// function, query another table or leave its parentheses. PostgreSQL checks its grammar and types.
type Condition struct {
	SQL         string // about a row named t
	Unqualified string // the same without the name t
	Columns     []string
}

var (
	// conditionToken matches a string, a quoted name, a word, or else a number, a comparison or punctuation.
	conditionToken    = regexp.MustCompile(`^(?:'((?:[^'\x00]|'')*)'|"((?:[^"\x00]|"")+)"|([\pL_][\pL\pN_$]*)|-?\d+|<>|[<>!]=|[=<>(),])`)
	conditionKeywords = []string{"and", "or", "not", "is", "in", "null", "true", "false"}
)

const conditionHint = `compare columns with constants, using and, or, not, in and is null: completed_at is not null or status in ('SENT', 'FAILED')`

// RetentionCondition returns the condition that a table's rows must meet to be deleted, or nil if none is configured.
func (c *Config) RetentionCondition(schema, table string) (*Condition, error) {
	entry, _ := c.Postgres.Table(schema, table)
	inFile, _ := findEntry(c.Postgres.InFile, schema, table)
	return optionalCondition("retention condition", cmp.Or(entry.RetentionCondition, inFile.RetentionCondition, c.Retention.Condition))
}

// SnapshotCondition returns the condition that selects a table's rows for the initial snapshot, or nil if none is configured.
func (c *Config) SnapshotCondition(schema, table string) (*Condition, error) {
	entry, _ := c.Postgres.Table(schema, table)
	inFile, _ := findEntry(c.Postgres.InFile, schema, table)
	return optionalCondition("snapshot_condition", cmp.Or(entry.SnapshotCondition, inFile.SnapshotCondition))
}

// optionalCondition parses the condition of a setting, and returns nil for an empty text.
func optionalCondition(setting, text string) (*Condition, error) {
	if text == "" {
		return nil, nil
	}
	condition, bad := parseCondition(text)
	if bad != nil {
		return nil, &Error{Text: setting + ": " + bad.Text, Fix: problem.Plain(bad.Hint())}
	}
	return condition, nil
}

// checkSnapshotCondition refuses a condition that is invalid, or that the configured snapshot would ignore.
func (l *loader) checkSnapshotCondition(t Table) {
	const key = "postgres.tables"
	where := t.String() + ": snapshot_condition: "
	l.checkCondition(key, where, t.SnapshotCondition)
	switch condition, _ := l.cfg.SnapshotCondition(t.Schema, t.Name); {
	case condition == nil:
	case l.cfg.Debezium.Enabled():
		l.failAt(key, where+"set together with a Debezium connector", "use the connector's snapshot.select.statement.overrides")
	case l.cfg.Source == SourcePoll && l.cfg.Postgres.Snapshot == SnapshotInitial:
		l.failAt(key, where+"source poll cannot select rows by a condition", "remove it to publish all rows, or use --mark-column")
	}
}

func parseCondition(text string) (*Condition, *Error) {
	var tokens, unqualified, columns []string
	depth, afterColumn := 0, false
	for rest := strings.TrimSpace(text); rest != ""; {
		m := conditionToken.FindStringSubmatch(rest)
		if m == nil || m[0] == ")" && depth == 0 || m[0] == "(" && afterColumn {
			return nil, newError("unexpected "+quote(rest), conditionHint)
		}
		token, column := m[0], strings.ReplaceAll(m[2], `""`, `"`)
		switch word := strings.Map(lowerASCII, m[3]); {
		case token == "(":
			depth++
		case token == ")":
			depth--
		case token[0] == '\'':
			token = pg.QuoteLiteral(strings.ReplaceAll(m[1], "''", "'"))
		case word != "" && !slices.Contains(conditionKeywords, word):
			column = word
		}
		qualifier := ""
		if afterColumn = column != ""; afterColumn {
			qualifier = "t."
			token = pg.QuoteIdent(column)
			columns = append(columns, column)
		}
		tokens = append(tokens, qualifier+token)
		unqualified = append(unqualified, token)
		rest = strings.TrimSpace(rest[len(m[0]):])
	}
	if depth > 0 || len(tokens) == 0 {
		return nil, newError(quote(text)+" is incomplete", conditionHint)
	}
	return &Condition{SQL: "(" + strings.Join(tokens, " ") + ")", Unqualified: "(" + strings.Join(unqualified, " ") + ")", Columns: columns}, nil
}

// lowerASCII folds an unquoted name as PostgreSQL does.
func lowerASCII(r rune) rune {
	if 'A' <= r && r <= 'Z' {
		return r + 'a' - 'A'
	}
	return r
}

// checkCondition reports a condition that cannot be parsed. where precedes the message.
func (l *loader) checkCondition(option, where, text string) {
	if _, bad := parseCondition(text); text != "" && bad != nil {
		l.failAt(option, where+bad.Text, bad.Hint())
	}
}
