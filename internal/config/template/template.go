// Package template parses the templates of topics and header values, such as shop.<aggregate_type|last|snake>,
// and applies their filters.
package template

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
)

// Field is what a placeholder stands for.
type Field uint8

// The fields. Only a header's value can use ID and AggregateID.
const (
	Literal Field = iota
	AggregateType
	EventType
	Schema
	Table
	Header
	ID
	AggregateID
)

var fieldNames = []string{"", "aggregate_type", "event_type", "schema", "table", "header:", "id", "aggregate_id"}

// TopicPlaceholders is the hint for a mistake in a topic template.
const TopicPlaceholders = "placeholders are <aggregate_type>, <event_type>, <schema>, <table> and <header:NAME>"

const valuePlaceholders = "a header's value can use <id>, <aggregate_type>, <aggregate_id>, <event_type>, <schema>, <table> and <header:NAME>"

// Part is a literal text or a placeholder.
type Part struct {
	Field   Field
	Text    string // of a Literal
	Header  string // the name of a Header
	Filters []Filter
}

// String returns the part as a template spells it.
func (p Part) String() string {
	if p.Field == Literal {
		return p.Text
	}
	text := "<" + fieldNames[p.Field] + p.Header
	for _, f := range p.Filters {
		text += "|" + filterNames[f]
	}
	return text + ">"
}

// Template is a parsed template.
type Template []Part

func (t Template) String() (text string) {
	for _, p := range t {
		text += p.String()
	}
	return text
}

// Uses reports whether the template has a placeholder for one of the fields.
func (t Template) Uses(fields ...Field) bool {
	return slices.ContainsFunc(t, func(p Part) bool { return slices.Contains(fields, p.Field) })
}

// VariesByRow reports whether the text can differ between the rows of one table.
func (t Template) VariesByRow() bool {
	return t.Uses(ID, AggregateType, AggregateID, EventType, Header)
}

// ParseTopic parses a topic template, in which every < opens a placeholder.
func ParseTopic(text string) (t Template, _ *problem.Error) {
	for {
		literal, rest, found := strings.Cut(text, "<")
		if t = t.withLiteral(literal); !found {
			return t, nil
		}
		inner, after, closed := strings.Cut(rest, ">")
		if !closed {
			return nil, &problem.Error{Text: fmt.Sprintf("%q has no closing >", "<"+rest), Fix: problem.Plain(TopicPlaceholders)}
		}
		p, bad := parsePlaceholder(inner, fieldNames[:ID], TopicPlaceholders)
		if bad != nil {
			return nil, bad
		}
		t, text = append(t, p), after
	}
}

// valuePlaceholder matches what is meant as a placeholder, even if either its name or its filter is misspelled.
var valuePlaceholder = regexp.MustCompile(`<([a-z_]+(:[^<>]*)?` +
	`|(` + strings.Join(fieldNames[1:], "|") + `) *\|[^<>]*` +
	`|\w+ *\| *(` + strings.Join(filterNames, "|") + `)\b[^<>]*)>`)

// ParseValue parses a header's value. Other text in angle brackets, such as <ops@example.com>, is literal.
func ParseValue(text string) (t Template, _ *problem.Error) {
	for _, match := range valuePlaceholder.FindAllStringSubmatch(text, -1) {
		p, bad := parsePlaceholder(match[1], fieldNames, valuePlaceholders)
		if bad != nil {
			return nil, bad
		}
		if p.Header == "id" {
			p.Field, p.Header = ID, ""
		}
		literal, after, _ := strings.Cut(text, match[0])
		t, text = append(t.withLiteral(literal), p), after
	}
	return t.withLiteral(text), nil
}

func (t Template) withLiteral(text string) Template {
	if text == "" {
		return t
	}
	return append(t, Part{Text: text})
}

func parsePlaceholder(inner string, fields []string, hint string) (p Part, _ *problem.Error) {
	words := strings.Split(inner, "|")
	name := words[0]
	if len(words) > 1 {
		name = strings.TrimSpace(name)
	}
	if header, ok := strings.CutPrefix(name, fieldNames[Header]); ok {
		name, p.Header = fieldNames[Header], header
	}
	p.Field = Field(max(slices.Index(fields, name), 0))
	if p.Field == Literal || p.Field == Header && p.Header == "" {
		return p, &problem.Error{Text: fmt.Sprintf("unknown placeholder %q", "<"+inner+">"), Fix: problem.Plain(hint)}
	}
	for _, word := range words[1:] {
		f := slices.Index(filterNames, strings.TrimSpace(word))
		if f < 0 {
			return p, &problem.Error{Text: fmt.Sprintf("unknown filter %q", word), Fix: problem.Plain("filters are " + strings.Join(filterNames, ", ") + ", as in <aggregate_type|last|snake>")}
		}
		p.Filters = append(p.Filters, Filter(f))
	}
	return p, nil
}
