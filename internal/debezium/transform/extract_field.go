package transform

import (
	"errors"
	"strings"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// extractField puts a field in the place of the struct that has it.
type extractField struct {
	side     side
	path     []string
	defaults bool
}

func newExtractField(s *settings) transform {
	name := s.need("field")
	path := []string{name}
	switch strings.ToUpper(s.textOr("field.syntax.version", "")) {
	case "", "V1":
	case "V2":
		if strings.Contains(name, "`") {
			s.fail("field", "walpost does not support backticks in a path", "use field names without dots")
		}
		path = strings.Split(name, ".")
	default:
		s.fail("field.syntax.version", "neither V1 nor V2", "use V1 or V2")
	}
	return &extractField{side: s.side, path: path, defaults: s.defaults()}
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
