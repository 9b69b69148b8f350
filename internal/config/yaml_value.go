package config

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/walpost/walpost/internal/config/template"
)

const quoteHint = "write text; in quotes if it looks like a number, a date, true or false"

// value puts a node in the place of an option's value.
func (f *file) value(name string, at any, n *yaml.Node) {
	switch p := at.(type) {
	case *string:
		f.text(name, n, p)
	case *[]string:
		*p = f.texts(name, n)
	case *map[string]string:
		*p = f.pairs(name, n)
	case *[]Table:
		*p = f.tables(name, n)
	case *bool:
		f.scalar(name, "true or false", "write true or false", at, n, "!!bool", "!!str", "!!int")
	case *int:
		f.scalar(name, "a whole number", "write digits only", at, n, "!!int", "!!str")
	case *Size, *walSize:
		f.scalar(name, "a size", sizeHint, at, n, "!!int", "!!str")
	case *time.Duration:
		f.scalar(name, "a duration", durationHint, at, n, "!!str")
	}
}

// scalar reads a value of one of the tags by its text, as a flag is read.
func (f *file) scalar(name, expected, hint string, at any, n *yaml.Node, tags ...string) {
	if n.Kind != yaml.ScalarNode || !slices.Contains(tags, n.ShortTag()) {
		f.fail(n.Line, fmt.Sprintf("%s: expected %s, found %s", name, expected, found(n)), hint)
	} else if bad := parseText(at, bare(n.Value)); bad != nil {
		f.fail(n.Line, name+": "+bad.Text, bad.Hint())
	}
}

func (f *file) text(name string, n *yaml.Node, at *string) bool {
	if n.Kind != yaml.ScalarNode || n.ShortTag() != "!!str" {
		f.fail(n.Line, fmt.Sprintf("%s: expected text, found %s", name, found(n)), quoteHint)
		return false
	}
	*at = clean(n.Value)
	return true
}

func (f *file) list(name, hint string, n *yaml.Node, each func(name string, item *yaml.Node)) {
	if n.Kind == yaml.ScalarNode && n.ShortTag() == "!!str" { // a comma list, as in a flag
		items := splitList(n.Value)
		n = &yaml.Node{Kind: yaml.SequenceNode, Line: n.Line}
		for _, item := range items {
			n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: item, Line: n.Line})
		}
	}
	if n.Kind != yaml.SequenceNode {
		f.fail(n.Line, fmt.Sprintf("%s: expected a list, found %s", name, found(n)), hint)
		return
	}
	if len(n.Content) == 0 {
		f.fail(n.Line, name+": the list is empty", "list at least one value, or remove the key")
		return
	}
	for i, item := range n.Content {
		each(fmt.Sprintf("%s[%d]", name, i), item)
	}
}

func (f *file) texts(name string, n *yaml.Node) []string {
	var items []string
	leaf := name[strings.LastIndex(name, ".")+1:]
	f.list(name, "write a list: "+leaf+": [one, two]", n, func(name string, item *yaml.Node) {
		var s string
		if f.text(name, item, &s) {
			items = append(items, s)
		}
	})
	return items
}

// pairs takes any scalar as a value: retention.ms is written as a number.
func (f *file) pairs(name string, n *yaml.Node) map[string]string {
	if n.Kind == yaml.ScalarNode && strings.Contains(n.Value, "=") { // as in a flag
		pairs, bad := parsePairs(n.Value)
		if bad != nil {
			f.fail(n.Line, name+": "+bad.Text, bad.Hint())
		}
		return pairs
	}
	pairs := map[string]string{}
	f.mapping(name, n, func(key, value *yaml.Node) {
		if value.Kind != yaml.ScalarNode || value.ShortTag() == "!!null" {
			f.fail(value.Line, fmt.Sprintf("%s.%s: expected one value, found %s", name, key.Value, found(value)), "write name: value")
			return
		}
		pairs[key.Value] = value.Value
	})
	return pairs
}

func (f *file) tables(name string, n *yaml.Node) []Table {
	var tables []Table
	hint := "write a list: tables: [public.outbox_events]"
	f.list(name, hint, n, func(name string, item *yaml.Node) {
		var t Table
		if item.Kind == yaml.MappingNode {
			t = f.table(name, item)
		} else {
			t = f.tableName(name, item)
		}
		tables = append(tables, t)
	})
	return tables
}

func (f *file) tableName(name string, n *yaml.Node) Table {
	var text string
	if !f.text(name, n, &text) {
		return Table{}
	}
	t, bad := parseTable(text)
	if bad != nil {
		f.fail(n.Line, name+": "+bad.Text, bad.Hint())
	}
	return t
}

// table reads {name, columns, headers, ignore, retention_condition, snapshot_condition}.
func (f *file) table(name string, n *yaml.Node) Table {
	var t Table
	f.mapping(name, n, func(key, value *yaml.Node) {
		at := name + "." + key.Value
		switch key.Value {
		case "name":
			named := f.tableName(at, value)
			t.Schema, t.Name, t.Pattern = named.Schema, named.Name, named.Pattern
		case "columns":
			f.columns(at, value, &t.Columns)
		case "headers":
			hint := "write a list: headers: [tenant, trace_id]"
			f.list(at, hint, value, func(name string, item *yaml.Node) {
				if item.Kind == yaml.MappingNode && hasKey(item, "value") {
					t.HeaderValues = append(t.HeaderValues, f.headerValue(name, item))
				} else {
					t.Headers = append(t.Headers, f.header(name, item))
				}
			})
		case "ignore":
			t.Ignore = f.texts(at, value)
		case "retention_condition":
			f.text(at, value, &t.RetentionCondition)
		case "snapshot_condition":
			f.text(at, value, &t.SnapshotCondition)
		default:
			f.unknownOf(at, key, "name", "columns", "headers", "ignore", "retention_condition", "snapshot_condition")
		}
	})
	if t.Name == "" && !hasKey(n, "name") {
		f.fail(n.Line, name+": the table has no name", "add name: schema.table")
	}
	return t
}

func (f *file) columns(name string, n *yaml.Node, c *Columns) {
	fields := c.fields()
	f.mapping(name, n, func(key, value *yaml.Node) {
		at := name + "." + key.Value
		names := make([]string, len(fields))
		for i, field := range fields {
			// The record's header of the type is called event_type.
			if field.name == key.Value || field.name == "type" && key.Value == "event_type" {
				if *field.at != "" {
					f.fail(key.Line, at+": the column is named twice", "type and event_type are the same: keep one")
					return
				}
				if field.at == &c.AggregateID && value.Kind == yaml.MappingNode {
					f.keyColumn(at, value, c)
				} else {
					f.column(at, value, field.at)
				}
				return
			}
			names[i] = field.name
		}
		f.unknownOf(at, key, names...)
	})
}

// keyColumn reads {column, optional}.
func (f *file) keyColumn(name string, n *yaml.Node, c *Columns) {
	f.mapping(name, n, func(key, value *yaml.Node) {
		at := name + "." + key.Value
		switch key.Value {
		case "column":
			f.column(at, value, &c.AggregateID)
		case "optional":
			f.value(at, &c.OptionalKey, value)
		default:
			f.unknownOf(at, key, "column", "optional")
		}
	})
	if !hasKey(n, "column") {
		f.fail(n.Line, name+": the key has no column", "add column: name")
	}
}

// header reads a column's name, or {column, name, required, format}.
func (f *file) header(name string, n *yaml.Node) Header {
	var h Header
	if n.Kind != yaml.MappingNode {
		f.column(name, n, &h.Column)
		h.Name, _, _ = strings.Cut(h.Column, "\n")
		return h
	}
	f.mapping(name, n, func(key, value *yaml.Node) {
		at := name + "." + key.Value
		switch key.Value {
		case "column":
			f.column(at, value, &h.Column)
		case "name":
			if f.text(at, value, &h.Name) && h.Name == "" {
				f.fail(value.Line, at+": must not be empty", "give it a name")
			}
		case "required":
			f.value(at, &h.Required, value)
		case "format":
			isText := f.text(at, value, &h.Format)
			if h.Format = strings.ToLower(h.Format); isText && !slices.Contains(timeFormats, h.Format) {
				f.fail(value.Line, at+": unknown time format "+quote(h.Format), "one of "+strings.Join(timeFormats, ", "))
			}
		default:
			f.unknownOf(at, key, "column", "name", "required", "format", "value")
		}
	})
	if !hasKey(n, "column") {
		f.fail(n.Line, name+": the header has no column", "add column: name")
	}
	if h.Name == "" {
		h.Name, _, _ = strings.Cut(h.Column, "\n")
	}
	return h
}

// headerValue reads {name, value}.
func (f *file) headerValue(name string, n *yaml.Node) HeaderValue {
	var h HeaderValue
	f.mapping(name, n, func(key, value *yaml.Node) {
		switch at := name + "." + key.Value; key.Value {
		case "name":
			f.text(at, value, &h.Name)
		case "value":
			f.text(at, value, &h.Value)
			if _, bad := template.ParseValue(h.Value); bad != nil {
				f.fail(value.Line, at+": "+bad.Text, bad.Hint())
			}
		default:
			f.fail(key.Line, at+": a header with a value takes only a name", "give it either a column or a value")
		}
	})
	if h.Name == "" {
		f.fail(n.Line, name+": the header has no name", "add name: tenant_id")
	}
	return h
}

// column reads a name, or a list of all that the column has had.
func (f *file) column(name string, n *yaml.Node, at *string) {
	if n.Kind == yaml.SequenceNode {
		var all []string
		f.list(name, "list the column's current and former names: [new, old]", n, func(name string, item *yaml.Node) {
			var one string
			f.column(name, item, &one)
			all = append(all, one)
		})
		*at = strings.Join(all, "\n")
		return
	}
	if !f.text(name, n, at) {
		return
	}
	if bad := checkName(*at); bad != nil {
		f.fail(n.Line, name+": "+bad.Text, bad.Hint())
	}
}

func (f *file) unknownOf(name string, key *yaml.Node, known ...string) {
	hint := "valid keys: " + strings.Join(known, ", ")
	if s, ok := Closest(key.Value, known); ok {
		hint = fmt.Sprintf("did you mean %q?", s)
	}
	f.fail(key.Line, fmt.Sprintf("unknown key %q", name), hint)
}

func hasKey(n *yaml.Node, key string) bool {
	for i := 0; i+1 < len(n.Content); i += 2 {
		if n.Content[i].Value == key {
			return true
		}
	}
	return false
}
