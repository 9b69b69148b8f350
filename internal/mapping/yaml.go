package mapping

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/event"
)

// File returns a walpost.yaml with the proposed tables and a topic template. Comments explain the guesses.
// allow is the configured topics.allow, which a template without a prefix requires.
func File(tables []*Proposal, topic Topic, allow []string) string {
	var b strings.Builder
	line := func(indent int, text, comment string) {
		b.WriteString(strings.Repeat(" ", indent) + text)
		if comment != "" {
			b.WriteString("  # " + comment)
		}
		b.WriteByte('\n')
	}
	line(0, "# Proposed by walpost init from the names and types of the columns. Check the guesses.", "")
	line(0, "postgres:", "")
	line(2, "tables:", "")
	for _, p := range tables {
		t := p.Table
		line(4, "- name: "+scalar(t.String()), "")
		if t.Columns != (config.Columns{}) {
			line(6, "columns:", "")
		}
		for _, f := range fields(t.Columns) {
			if f.value != "" {
				line(8, f.key+": "+f.value, p.Why[f.key])
			} else if why := p.Why[f.key]; why != "" {
				line(8, "# "+f.key+": "+why, "")
			}
		}
		if len(t.Headers) > 0 {
			line(6, "headers:", "")
		}
		for _, h := range t.Headers {
			line(8, "- "+header(h), "")
		}
		if len(t.Ignore) > 0 {
			line(6, "ignore: "+list(t.Ignore, scalar), "not sent; list a column under headers to send it")
		}
		if why := p.Why["generated"]; why != "" {
			line(6, "# "+why, "")
		}
	}
	line(0, "topic: "+scalar(topic.Template), topic.Why)
	why := "as configured"
	if len(allow) == 0 && strings.HasPrefix(topic.Template, "<") {
		allow, why = []string{"*"}, "list your topics here: with '*', whoever writes a row can publish to any topic"
	}
	if len(allow) > 0 {
		line(0, "topics:", "")
		line(2, "allow: "+list(allow, scalar), why)
	}
	return b.String()
}

// entry returns a table's entry in postgres.tables on one line.
func entry(t config.Table) string {
	parts := []string{"name: " + scalar(t.String())}
	var columns []string
	for _, f := range fields(t.Columns) {
		if f.value != "" {
			columns = append(columns, f.key+": "+f.value)
		}
	}
	if len(columns) > 0 {
		parts = append(parts, "columns: {"+strings.Join(columns, ", ")+"}")
	}
	if len(t.Headers) > 0 {
		parts = append(parts, "headers: "+list(t.Headers, header))
	}
	if len(t.Ignore) > 0 {
		parts = append(parts, "ignore: "+list(t.Ignore, scalar))
	}
	return "{" + strings.Join(parts, ", ") + "}"
}

// field is a key under columns, with its value as YAML; that is empty if the role has no column.
type field struct{ key, value string }

func fields(c config.Columns) []field {
	key := names(c.AggregateID)
	if c.OptionalKey {
		key = optionalKey(c.AggregateID)
	}
	return []field{
		{"id", names(c.ID)}, {"aggregate_type", names(c.AggregateType)}, {"aggregate_id", key}, {"type", names(c.Type)},
		{"payload", names(c.Payload)}, {"timestamp", names(c.Timestamp)}, {"partition", names(c.Partition)}, {"headers", names(c.Headers)},
	}
}

func optionalKey(column string) string { return "{column: " + names(column) + ", optional: true}" }

func header(h config.Header) string {
	switch {
	case h.Required:
		return fmt.Sprintf("{column: %s, name: %s, required: true}", names(h.Column), scalar(h.Name))
	case h.Name != h.Column:
		return fmt.Sprintf("{column: %s, name: %s}", names(h.Column), scalar(h.Name))
	}
	return scalar(h.Column)
}

// names writes the name of a column, or the list of those that it has had.
func names(column string) string {
	switch {
	case column == "":
		return ""
	case strings.Contains(column, event.NameSeparator):
		return list(strings.Split(column, event.NameSeparator), scalar)
	}
	return scalar(column)
}

func list[T any](items []T, write func(T) string) string {
	texts := make([]string, len(items))
	for i, item := range items {
		texts[i] = write(item)
	}
	return "[" + strings.Join(texts, ", ") + "]"
}

var (
	plainScalar = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.]*$`)
	yamlWords   = []string{"true", "false", "null", "yes", "no", "on", "off", "y", "n"}
)

// scalar writes any text as a YAML string on one line.
func scalar(text string) string {
	switch {
	case plainScalar.MatchString(text) && !slices.Contains(yamlWords, strings.ToLower(text)):
		return text
	case strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }):
		return strconv.Quote(text)
	}
	return "'" + strings.ReplaceAll(text, "'", "''") + "'"
}
