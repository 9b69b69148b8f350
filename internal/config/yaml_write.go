package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// YAML returns a table's entry in postgres.tables on one line.
func (t Table) YAML() string {
	parts := []string{"name: " + YAMLText(t.EntryName())}
	var columns []string
	for _, f := range t.Columns.YAML() {
		if f.Value != "" {
			columns = append(columns, f.Key+": "+f.Value)
		}
	}
	if len(columns) > 0 {
		parts = append(parts, "columns: {"+strings.Join(columns, ", ")+"}")
	}
	if headers := t.HeadersYAML(); len(headers) > 0 {
		parts = append(parts, "headers: ["+strings.Join(headers, ", ")+"]")
	}
	if len(t.Ignore) > 0 {
		parts = append(parts, "ignore: "+YAMLList(t.Ignore, YAMLText))
	}
	if t.RetentionCondition != "" {
		parts = append(parts, "retention_condition: "+YAMLText(t.RetentionCondition))
	}
	if t.SnapshotCondition != "" {
		parts = append(parts, "snapshot_condition: "+YAMLText(t.SnapshotCondition))
	}
	return "{" + strings.Join(parts, ", ") + "}"
}

// YAMLField is a key under columns, with its value as YAML; that is empty if the role has no column.
type YAMLField struct{ Key, Value string }

// YAML returns the keys under columns.
func (c Columns) YAML() []YAMLField {
	var list []YAMLField
	for _, f := range c.fields() {
		value := yamlNames(*f.at)
		if f.at == &c.AggregateID && c.OptionalKey {
			value = "{column: " + value + ", optional: true}"
		}
		list = append(list, YAMLField{f.name, value})
	}
	return list
}

// HeadersYAML returns the items of headers.
func (t Table) HeadersYAML() (items []string) {
	for _, h := range t.Headers {
		items = append(items, h.YAML())
	}
	for _, h := range t.HeaderValues {
		items = append(items, fmt.Sprintf("{name: %s, value: %s}", YAMLText(h.Name), YAMLText(h.Value)))
	}
	return items
}

// YAML returns an item of headers.
func (h Header) YAML() string {
	more := ""
	if h.Required {
		more = ", required: true"
	}
	if h.Format != "" {
		more += ", format: " + h.Format
	}
	if more == "" && h.Name == h.Column {
		return YAMLText(h.Column)
	}
	return fmt.Sprintf("{column: %s, name: %s%s}", yamlNames(h.Column), YAMLText(h.Name), more)
}

// YAMLMap writes a map on one line.
func YAMLMap(pairs map[string]string) string {
	var entries []string
	for _, key := range slices.Sorted(maps.Keys(pairs)) {
		// Variables are not expanded in keys.
		entries = append(entries, strings.ReplaceAll(YAMLText(key), dollar+"{", "${")+": "+YAMLText(pairs[key]))
	}
	return "{" + strings.Join(entries, ", ") + "}"
}

// yamlNames writes the name of a column, or the list of those that it has had.
func yamlNames(column string) string {
	switch {
	case column == "":
		return ""
	case strings.Contains(column, "\n"):
		return YAMLList(strings.Split(column, "\n"), YAMLText)
	}
	return YAMLText(column)
}

// YAMLList writes a list on one line.
func YAMLList[T any](items []T, write func(T) string) string {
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

// YAMLText writes any text as a YAML string on one line, in which no variable is expanded.
func YAMLText(text string) string {
	text = strings.ReplaceAll(text, "${", dollar+"{")
	switch {
	case plainScalar.MatchString(text) && !slices.Contains(yamlWords, strings.ToLower(text)):
		return text
	case strings.ContainsFunc(text, unprintable):
		return strconv.Quote(text)
	}
	return "'" + strings.ReplaceAll(text, "'", "''") + "'"
}

// readsBack reports whether text, written without quotes as the value of a key, is read as that string.
func readsBack(text string) bool {
	var read struct{ Key any }
	return !strings.Contains(text, "${") && !strings.ContainsFunc(text, unprintable) &&
		yaml.Unmarshal([]byte("key: "+text), &read) == nil && read.Key == any(text)
}

func unprintable(r rune) bool { return !strconv.IsPrint(r) }
