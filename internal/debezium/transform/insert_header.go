package transform

import (
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// insertHeader appends a header that is always the same.
type insertHeader struct{ header Header }

func newInsertHeader(s *settings) (transform, error) {
	name, err := s.need("header")
	if err != nil {
		return nil, err
	}
	text, err := s.need("value.literal")
	if err != nil {
		return nil, err
	}
	schema, value, err := parseLiteral(text)
	if err != nil {
		return nil, &Error{Option: "value.literal", Err: problem.New(err.Error(), "use plain text or a number")}
	}
	t := &insertHeader{Header{Name: name, Datum: Datum{schema, value}}}
	if s.opt.Header == nil {
		return t, nil
	}
	bytes, null, err := s.opt.Header.Convert([]byte{}, schema, value)
	if err != nil {
		return nil, &Error{Option: "value.literal", Err: problem.New("header.converter does not accept it: "+err.Error(), "choose another header.converter")}
	}
	if t.header.Made = true; !null {
		t.header.Bytes = bytes
	}
	return t, nil
}

func (t *insertHeader) apply(r *Record) (bool, error) {
	r.Headers = append(r.Headers, t.header)
	return true, nil
}

// textSchema is Schema.STRING_SCHEMA.
var textSchema = &kafkaconnect.Schema{Type: kafkaconnect.String}
