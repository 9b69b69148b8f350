package transform

import "github.com/walpost/walpost/internal/debezium/kafkaconnect"

// insertHeader appends a header that is always the same.
type insertHeader struct{ header Header }

func newInsertHeader(s *settings) transform {
	name := s.need("header")
	text := s.need("value.literal")
	schema, value, err := parseLiteral(text)
	if err != nil {
		s.fail("value.literal", err.Error(), "use plain text or a number")
	}
	t := &insertHeader{Header{Name: name, Datum: Datum{schema, value}}}
	if s.opt.Header == nil || s.err != nil {
		return t
	}
	bytes, null, err := s.opt.Header.Convert([]byte{}, schema, value)
	if err != nil {
		s.fail("value.literal", "header.converter does not accept it: "+err.Error(), "choose another header.converter")
	}
	if t.header.Made = true; !null {
		t.header.Bytes = bytes
	}
	return t
}

func (t *insertHeader) apply(r *Record) (bool, error) {
	r.Headers = append(r.Headers, t.header)
	return true, nil
}

// textSchema is Schema.STRING_SCHEMA.
var textSchema = &kafkaconnect.Schema{Type: kafkaconnect.String}
