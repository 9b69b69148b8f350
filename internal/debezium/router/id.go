package router

import (
	"encoding/json"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/sink"
)

// IDHeader is the header with the event's id. A placement may add another of the
// same name, after it.
const IDHeader = "id"

// idForm is how the header converter writes a string.
type idForm uint8

const (
	idPlain idForm = iota
	idJSON
	idSchema // in a JSON object, beside its schema
)

func findIDForm(c kafkaconnect.Converter) idForm {
	out, _, err := c.Convert(nil, textSchema, kafkaconnect.Value{Valid: true, Bytes: []byte("x")})
	switch {
	case err != nil:
	case string(out) == `"x"`:
		return idJSON
	case len(out) > 0 && out[0] == '{':
		return idSchema
	}
	return idPlain
}

// ConvertHeader encodes text with the header converter. A converter that accepts only bytes leaves it as it is.
func (r *Router) ConvertHeader(text []byte) []byte {
	converted, _, err := r.opt.Header.Convert(nil, textSchema, kafkaconnect.Value{Valid: true, Bytes: text})
	if err != nil {
		return text
	}
	return converted
}

// EventID is the text of the event's id in a record that this Router, or Debezium
// with the same converters, has made; nil when it has none.
func (r *Router) EventID(rec *sink.Record) []byte {
	for _, h := range rec.Headers {
		if h.Name != IDHeader {
			continue
		}
		value := h.Value
		if r.idForm == idSchema {
			var whole struct{ Payload json.RawMessage }
			if json.Unmarshal(value, &whole) != nil {
				return value
			}
			value = whole.Payload
		}
		var text string
		if r.idForm != idPlain && len(value) > 0 && value[0] == '"' && json.Unmarshal(value, &text) == nil {
			return []byte(text)
		}
		return value
	}
	return nil
}
