package transform

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/javaregex"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// text gives an option, trimmed as Kafka does; set tells an empty one from none.
func (s *settings) text(name string) (value string, set bool) {
	value, set = s.values[name]
	return strings.TrimSpace(value), set
}

// textOr is text with a default for an option that is not set.
func (s *settings) textOr(name, standard string) string {
	if v, set := s.text(name); set {
		return v
	}
	return standard
}

// fail records a fault of an option, or of the class if option is empty.
func (s *settings) fail(option, text, hint string) {
	if s.err == nil {
		s.err = &Error{Option: option, Err: problem.New(text, hint)}
	}
}

func (s *settings) need(name string) string {
	v, set := s.text(name)
	if !set {
		s.fail(name, "not set, and Kafka Connect has no default", "add "+name)
	}
	return v
}

// regex compiles a required option. It returns nil after a fault.
func (s *settings) regex(name string) *javaregex.Regexp {
	re, err := javaregex.Compile(s.need(name))
	if err != nil {
		s.fail(name, "unusable regular expression: "+err.Error(), problem.HintOr(err, "correct the option's value"))
		return nil
	}
	return re
}

func (s *settings) dateFormat(name, standard string) *dateFormat {
	format, err := newDateFormat(name, s.textOr(name, standard))
	s.err = cmp.Or(s.err, err)
	return format
}

// list cuts at commas, as Kafka does: an empty text is no item.
func (s *settings) list(name string) []string {
	v, _ := s.text(name)
	if v == "" {
		return nil
	}
	items := strings.Split(v, ",")
	for i := range items {
		items[i] = strings.TrimSpace(items[i])
	}
	return items
}

func (s *settings) needList(name string) []string {
	if s.need(name) == "" {
		s.fail(name, "empty, which Kafka Connect does not accept", "use a comma-separated list of names")
	}
	return s.list(name)
}

// flag reads an option whose default is true.
func (s *settings) flag(name string) bool {
	v := s.textOr(name, "true")
	if !strings.EqualFold(v, "true") && !strings.EqualFold(v, "false") {
		s.fail(name, "neither true nor false", "use true or false")
	}
	return strings.EqualFold(v, "true")
}

// defaults says whether an SQL default takes the place of null.
func (s *settings) defaults() bool { return s.flag("replace.null.with.default") }

// member is a field's value as Connect's getters give it.
func member(d *Datum, i int, defaults bool) kafkaconnect.Value {
	var v kafkaconnect.Value
	if i < len(d.Value.List) {
		v = d.Value.List[i]
	}
	if defaults {
		return kafkaconnect.Default(d.Schema.Fields[i].Schema, v)
	}
	return v
}

// fieldOf finds a field; -1: there is none.
func fieldOf(s *kafkaconnect.Schema, name string) int {
	return slices.IndexFunc(s.Fields, func(f kafkaconnect.Field) bool { return f.Name == name })
}

// distinct is Connect's check of a struct that is made: no two fields have one name.
func distinct(s *kafkaconnect.Schema) error {
	seen := make(map[string]bool, len(s.Fields))
	for _, f := range s.Fields {
		if seen[f.Name] {
			return errors.New("duplicate field " + f.Name)
		}
		seen[f.Name] = true
	}
	return nil
}

// emptied prepares a list for reuse. Leftover values would keep earlier rows in memory.
func emptied(list []kafkaconnect.Value) []kafkaconnect.Value {
	clear(list)
	return list[:0]
}

// basics copies what SchemaUtil.copySchemaBasics copies: not whether the schema is
// optional, nor its default.
func basics(s *kafkaconnect.Schema, t kafkaconnect.Type) *kafkaconnect.Schema {
	return &kafkaconnect.Schema{Type: t, Name: s.Name, Version: s.Version, Doc: s.Doc, Parameters: s.Parameters}
}

// optional is a schema of a type without a name.
func optional(t kafkaconnect.Type, optional bool) *kafkaconnect.Schema {
	return &kafkaconnect.Schema{Type: t, Optional: optional}
}

// logicalType is a schema of one of Connect's own types.
func logicalType(t kafkaconnect.Type, name string, optional bool) *kafkaconnect.Schema {
	one := int32(1)
	return &kafkaconnect.Schema{Type: t, Name: name, Version: &one, Optional: optional}
}

// cache keeps what was derived from a schema. Payloads that are expanded can bring
// ever new ones.
type cache[T any] struct{ known map[*kafkaconnect.Schema]T }

const maxCached = 4096

func (c *cache[T]) get(s *kafkaconnect.Schema, derive func() (T, error)) (T, error) {
	if v, ok := c.known[s]; ok {
		return v, nil
	}
	v, err := derive()
	if err != nil {
		return v, err
	}
	if c.known == nil || len(c.known) >= maxCached {
		c.known = map[*kafkaconnect.Schema]T{}
	}
	c.known[s] = v
	return v, nil
}

// needStruct is Connect's requireStruct.
func needStruct(d *Datum, purpose string) error {
	if d.isStruct() {
		return nil
	}
	what := "null"
	if d.Value.Valid {
		what = "text or a number"
	}
	return errors.New("it needs a value with fields for " + purpose + ", and the record has " + what +
		"; only an envelope or an expanded payload has fields")
}
