package outbox

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Decode reads the message's value into a pointer, as json.Unmarshal does. It first removes the envelope and the quotes
// that Kafka Connect's JsonConverter adds, unless the target takes any JSON object or has a field named payload.
// A []byte or a string gets the value as it is, and a struct{} ignores it. A missing or null value is an error
// unless the target can be nil. The errors are [Permanent].
func (m Message) Decode(into any) error {
	if err := decodeValue(m.Value, into); err != nil {
		return Permanent(fmt.Errorf("decode the payload of %.60q: %w", m.Type, err))
	}
	return nil
}

func decodeValue(value []byte, into any) error {
	pointer := reflect.ValueOf(into)
	if pointer.Kind() != reflect.Pointer || pointer.IsNil() {
		return &json.InvalidUnmarshalError{Type: reflect.TypeOf(into)}
	}
	switch target := into.(type) {
	case *struct{}:
		return nil
	case *[]byte:
		*target = value
		return nil
	case *string:
		*target = string(value)
		return nil
	}
	target := pointer.Type().Elem()
	if len(value) == 0 {
		value = []byte("null")
	}
	if !readsEnvelopes(target) {
		value = unwrapJSON(value)
	}
	nillable := slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Map, reflect.Slice, reflect.Interface}, target.Kind())
	if !nillable && string(bytes.TrimSpace(value)) == "null" {
		return errors.New("it is null")
	}
	return json.Unmarshal(value, into)
}

// readsEnvelopes reports whether the type takes any JSON object, or has a field named payload.
func readsEnvelopes(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Pointer:
		return readsEnvelopes(t.Elem())
	case reflect.Struct:
		return slices.ContainsFunc(reflect.VisibleFields(t), func(f reflect.StructField) bool {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			if name == "" && !f.Anonymous {
				name = f.Name
			}
			return f.IsExported() && strings.EqualFold(name, "payload")
		})
	}
	return t.Kind() == reflect.Interface || t.Kind() == reflect.Map || t == reflect.TypeFor[json.RawMessage]()
}

// unwrapJSON returns an event's JSON without the envelope and the quotes that Connect's JsonConverter adds.
func unwrapJSON(value []byte) []byte {
	var envelope map[string]json.RawMessage
	if bytes.Contains(value, []byte(`"schema"`)) && json.Unmarshal(value, &envelope) == nil &&
		len(envelope) == 2 && envelope["schema"] != nil && envelope["payload"] != nil {
		value = envelope["payload"]
	}
	var text string
	if !bytes.HasPrefix(bytes.TrimSpace(value), []byte(`"`)) || json.Unmarshal(value, &text) != nil {
		return value
	}
	if text = strings.TrimSpace(text); strings.HasPrefix(text, "{") || strings.HasPrefix(text, "[") {
		return []byte(text)
	}
	return value
}
