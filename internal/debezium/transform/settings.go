package transform

import (
	"errors"
	"strconv"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// text gives an option, trimmed as Kafka does; set tells an empty one from none.
func (s *settings) text(name string) (value string, set bool) {
	value, set = s.values[name]
	return strings.TrimSpace(value), set
}

func (s *settings) need(name string) (string, error) {
	v, set := s.text(name)
	if !set {
		return "", &Error{Option: name, Err: problem.New("not set, and Kafka Connect has no default", "add "+name)}
	}
	return v, nil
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

func (s *settings) needList(name string) ([]string, error) {
	if _, err := s.need(name); err != nil {
		return nil, err
	}
	list := s.list(name)
	if len(list) == 0 {
		return nil, &Error{Option: name, Err: problem.New("empty, which Kafka Connect does not accept", "use a comma-separated list of names")}
	}
	return list, nil
}

func (s *settings) boolean(name string, standard bool) (bool, error) {
	v, set := s.text(name)
	switch {
	case !set:
		return standard, nil
	case strings.EqualFold(v, "true"):
		return true, nil
	case strings.EqualFold(v, "false"):
		return false, nil
	}
	return false, &Error{Option: name, Err: problem.New("neither true nor false", "use true or false")}
}

// defaults says whether an SQL default takes the place of null.
func (s *settings) defaults() (bool, error) { return s.boolean("replace.null.with.default", true) }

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
	for i := range s.Fields {
		if s.Fields[i].Name == name {
			return i
		}
	}
	return -1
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

func parseInt(text string) (int64, error) { return strconv.ParseInt(text, 10, 64) }
