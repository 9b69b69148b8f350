package config

import (
	"cmp"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/lazyregexp"
	"github.com/walpost/walpost/internal/pg"
)

// Condition is a retention condition, rebuilt from its tokens with every name and string quoted. It cannot call a
// function, query another table or leave its parentheses. PostgreSQL checks its grammar and types.
type Condition struct {
	SQL     string // about a row named t
	Columns []string
}

var (
	// conditionToken matches a string, a quoted name, a word, or else a number, a comparison or punctuation.
	conditionToken    = lazyregexp.New(`^(?:'((?:[^'\x00]|'')*)'|"((?:[^"\x00]|"")+)"|([\pL_][\pL\pN_$]*)|-?\d+|<>|[<>!]=|[=<>(),])`)
	conditionKeywords = []string{"and", "or", "not", "is", "in", "null", "true", "false"}
)

const conditionHint = `compare columns with constants, using and, or, not, in and is null: completed_at is not null or status in ('SENT', 'FAILED')`

// RetentionCondition returns the condition that a table's rows must meet to be deleted, or nil if none is configured.
func (c *Config) RetentionCondition(schema, table string) (*Condition, error) {
	entry, _ := c.Postgres.Table(schema, table)
	inFile, _ := findEntry(c.Postgres.InFile, schema, table)
	text := cmp.Or(entry.RetentionCondition, inFile.RetentionCondition, c.Retention.Condition)
	if text == "" {
		return nil, nil
	}
	condition, bad := parseCondition(text)
	if bad != nil {
		return nil, &Error{Text: "retention condition: " + bad.what, HintText: bad.hint}
	}
	return condition, nil
}

func parseCondition(text string) (*Condition, *fault) {
	var tokens, columns []string
	depth, afterColumn := 0, false
	for rest := strings.TrimSpace(text); rest != ""; {
		m := conditionToken.FindStringSubmatch(rest)
		if m == nil || m[0] == ")" && depth == 0 || m[0] == "(" && afterColumn {
			return nil, &fault{"unexpected " + quote(rest), conditionHint}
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
		if afterColumn = column != ""; afterColumn {
			token, columns = "t."+pg.QuoteIdent(column), append(columns, column)
		}
		tokens, rest = append(tokens, token), strings.TrimSpace(rest[len(m[0]):])
	}
	if depth > 0 || len(tokens) == 0 {
		return nil, &fault{quote(text) + " is incomplete", conditionHint}
	}
	return &Condition{SQL: "(" + strings.Join(tokens, " ") + ")", Columns: columns}, nil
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
		l.failAt(option, where+bad.what, bad.hint)
	}
}
