package outbox

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"
)

func TestDecode(t *testing.T) {
	type order struct{ Amount int }
	type wrapper struct {
		Inner order `json:"payload"`
	}
	const envelope = `{"schema": {}, "payload": {"amount": 7}}`
	for _, c := range []struct {
		value string
		into  any
		want  string // empty: a Permanent error
	}{
		{`{"amount": 7}`, new(order), "{7}"},
		{envelope, new(order), "{7}"},
		{` "{\"amount\": 7}"`, new(order), "{7}"},
		{`{"schema": {"type": "string"}, "payload": "{\"amount\": 7}"}`, new(order), "{7}"},
		{`{"schema": 1, "payload": 2, "amount": 7}`, new(order), "{7}"},
		{`{"schema": null, "payload": [{"amount": 7}]}`, new([]order), "[{7}]"},
		{envelope, new(*order), "&{7}"},
		{envelope, new(wrapper), "{{7}}"},
		{envelope, new(map[string]any), "map[payload:map[amount:7] schema:map[]]"},
		{`"a"`, new(json.RawMessage), "[34 97 34]"},
		{"\xff", new([]byte), "[255]"},
		{`"text"`, new(string), `"text"`},
		{"no JSON", new(struct{}), "{}"},
		{"", new(*order), "<nil>"},
		{"", new(order), ""},
		{`{"schema": {}, "payload": null}`, new(order), ""},
		{`{"amount": "7"}`, new(order), ""},
		{`{"amount": 7`, new(order), ""},
	} {
		err := Message{Record: Record{Value: []byte(c.value)}}.Decode(c.into)
		got := fmt.Sprint(reflect.ValueOf(c.into).Elem().Interface())
		if isPermanent(err) != (c.want == "") || err == nil && got != c.want {
			t.Errorf("%s into %T: %s, %v; want %q", c.value, c.into, got, err, c.want)
		}
	}
	if err := message("a", 1).Decode(order{}); err == nil {
		t.Error("a target that is no pointer was accepted")
	}
}
