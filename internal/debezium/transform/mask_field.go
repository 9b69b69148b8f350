package transform

import (
	"errors"
	"slices"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// maskField hides the values of fields. A text becomes the replacement, or "" where there is none; a number
// becomes 0, and a boolean false.
type maskField struct {
	side     side
	fields   []string
	text     []byte // replacement; empty: none
	defaults bool
	list     []kafkaconnect.Value
}

func newMaskField(s *settings) transform {
	t := &maskField{side: s.side}
	t.fields = s.needList("fields")
	text, set := s.text("replacement")
	if t.text = []byte(text); set && text == "" {
		s.fail("replacement", "empty, which Kafka Connect does not accept", "set a non-empty value, or remove the option")
	}
	t.defaults = s.defaults()
	return t
}

func (t *maskField) apply(r *Record) (bool, error) {
	d := t.side.of(r)
	if err := needStruct(d, "masking"); err != nil {
		return false, err
	}
	t.list = emptied(t.list)
	for i, f := range d.Schema.Fields {
		v := member(d, i, t.defaults)
		if v.Valid && slices.Contains(t.fields, f.Name) {
			var err error
			if v, err = t.masked(f.Schema); err != nil {
				return false, errors.New("field " + f.Name + ": " + err.Error())
			}
		}
		t.list = append(t.list, v)
	}
	d.Value.List = t.list
	return true, nil
}

func (t *maskField) masked(s *kafkaconnect.Schema) (kafkaconnect.Value, error) {
	v := kafkaconnect.Value{Valid: true}
	switch {
	case s.Name == kafkaconnect.NameDecimal, len(t.text) > 0 && s.Type != kafkaconnect.String:
		return v, errors.New("walpost does not mask a field of this type")
	case s.Type == kafkaconnect.Bytes, s.Type == kafkaconnect.Struct:
		return v, errors.New("the value cannot be masked")
	case s.Type == kafkaconnect.String:
		v.Bytes = t.text
	}
	return v, nil
}
