package connectorconfig

import (
	"bytes"
	"regexp"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
)

var (
	statement = regexp.MustCompile(`(?i)\bcreate\s+source\s+connector\b`)
	// head is what stands before the properties: the name, maybe in quotes.
	head = regexp.MustCompile("(?i)^create\\s+source\\s+connector\\s+(?:if\\s+not\\s+exists\\s+)?(`[^`]+`|\"[^\"]+\"|[a-z0-9_$-]+)\\s+with\\s*\\(")
)

const statementHint = `use CREATE SOURCE CONNECTOR name WITH ('key' = 'value', …);`

// isStatement knows a script of ksqlDB.
func isStatement(text []byte) bool { return statement.Match(text) }

// readStatements reads CREATE SOURCE CONNECTOR of ksqlDB, which hands the properties
// to Connect as they are.
func readStatements(name string, data []byte) (content, error) {
	text := blankComments(data)
	var all []candidate
	for _, at := range statement.FindAllIndex(text, -1) {
		line := func(i int) int { return 1 + bytes.Count(text[:i], []byte("\n")) }
		m := head.FindSubmatchIndex(text[at[0]:])
		if m == nil {
			return content{}, &Error{Text: place(name, pair{line: line(at[0])}) + ": not a statement that creates a connector", Fix: problem.Plain(statementHint)}
		}
		c := candidate{name: strings.Trim(string(text[at[0]+m[2]:at[0]+m[3]]), "`\"")}
		c.pairs = []pair{{key: "name", value: c.name, line: line(at[0])}}
		for i := at[0] + m[1]; ; {
			begin := i + len(text[i:]) - len(bytes.TrimLeft(text[i:], " \t\r\n,"))
			if begin < len(text) && text[begin] == ')' {
				break
			}
			key, after, ok := literalAt(text, begin)
			if ok {
				after += len(text[after:]) - len(bytes.TrimLeft(text[after:], " \t\r\n"))
				ok = after < len(text) && text[after] == '='
			}
			var value string
			if ok {
				after++
				after += len(text[after:]) - len(bytes.TrimLeft(text[after:], " \t\r\n"))
				value, i, ok = literalAt(text, after)
			}
			if !ok {
				return content{}, &Error{Text: place(name, pair{line: line(min(begin, len(text)))}) + ": expected 'key' = 'value'", Fix: problem.Plain(statementHint)}
			}
			c.pairs = append(c.pairs, pair{key: key, value: value, line: line(begin)})
		}
		all = append(all, c)
	}
	pairs, err := one(name, all)
	return content{connector: pairs}, err
}

// literalAt reads a literal of ksqlDB: quoted text, in which a quote is written
// twice, or a bare word or number.
func literalAt(text []byte, i int) (value string, after int, ok bool) {
	if i >= len(text) {
		return "", i, false
	}
	quote := text[i]
	if quote != '\'' && quote != '"' && quote != '`' {
		end := i + len(text[i:]) - len(bytes.TrimLeft(text[i:], "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.-"))
		return string(text[i:end]), end, end > i
	}
	var b strings.Builder
	for i++; i < len(text); i++ {
		if text[i] != quote {
			b.WriteByte(text[i])
			continue
		}
		if i+1 >= len(text) || text[i+1] != quote {
			return b.String(), i + 1, true
		}
		b.WriteByte(quote)
		i++
	}
	return "", i, false
}

// blankComments puts blanks in place of comments, so that all lines stay where they
// are.
func blankComments(data []byte) []byte {
	text := bytes.Clone(data)
	blank := func(from, to int) {
		for i := from; i < to; i++ {
			if text[i] != '\n' {
				text[i] = ' '
			}
		}
	}
	for i := 0; i < len(text); i++ {
		end := len(text)
		switch {
		case text[i] == '\'':
			if _, after, ok := literalAt(text, i); ok {
				i = after - 1
			}
		case bytes.HasPrefix(text[i:], []byte("--")):
			if n := bytes.IndexByte(text[i:], '\n'); n >= 0 {
				end = i + n
			}
			blank(i, end)
		case bytes.HasPrefix(text[i:], []byte("/*")):
			if n := bytes.Index(text[i:], []byte("*/")); n >= 0 {
				end = i + n + 2
			}
			blank(i, end)
		}
	}
	return text
}
