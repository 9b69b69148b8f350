package transform

import (
	"errors"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// extractField puts a field in the place of the struct that has it.
type extractField struct {
	side     side
	path     []string
	defaults bool
}

func newExtractField(side side, s *settings) (transform, error) {
	t := &extractField{side: side}
	name, err := s.need("field")
	if err != nil {
		return nil, err
	}
	t.path = []string{name}
	switch v, _ := s.text("field.syntax.version"); strings.ToUpper(v) {
	case "", "V1":
	case "V2":
		if strings.Contains(name, "`") {
			return nil, &Error{Option: "field", Err: problem.New("walpost does not support backticks in a path", "use field names without dots")}
		}
		t.path = strings.Split(name, ".")
	default:
		return nil, &Error{Option: "field.syntax.version", Err: problem.New("neither V1 nor V2", "use V1 or V2")}
	}
	t.defaults, err = s.defaults()
	return t, err
}

func (t *extractField) apply(r *Record) (bool, error) {
	d := t.side.of(r)
	if !d.Value.Valid && d.Schema == nil {
		return true, nil
	}
	if d.Value.Valid {
		if err := needStruct(d, "field extraction"); err != nil {
			return false, err
		}
	}
	for i, name := range t.path {
		at := -1
		if d.Schema.Type == kafkaconnect.Struct {
			at = fieldOf(d.Schema, name)
		}
		if at < 0 {
			return false, errors.New("missing field " + strings.Join(t.path, "."))
		}
		var v kafkaconnect.Value
		if d.Value.Valid {
			v = member(d, at, t.defaults || i < len(t.path)-1)
		}
		*d = Datum{d.Schema.Fields[at].Schema, v}
	}
	return true, nil
}
