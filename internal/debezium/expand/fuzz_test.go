package expand

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/testkit/must"
)

// FuzzExpand checks that no text brings the process down, that the scanner agrees with
// the parser, that what was expanded
// is written as JSON again, and that expanding that comes to the same schema
// wherever it can.
func FuzzExpand(f *testing.F) {
	for _, seed := range []string{
		`{"a":1,"b":[1.5,null],"c":{"d":"\ud83d\ude00\u0000"},"e":[{"x":1},{"y":2}]}`,
		`[1,2]`, `[]`, `{}`, `{"a":[[1],[]],"a":2}`, `{"a":12345678901234567890123}`, `{"a":-0,"b":-0.0,"c":1e400}`,
		`{"":1}`, `{"a":"\ud800"} x`, `{"a":01}`, `{"a":[{"x":null},null,{"x":[]}]}`,
	} {
		f.Add([]byte(seed), false, false)
		f.Add([]byte(seed), true, true)
	}
	f.Fuzz(func(t *testing.T, payload []byte, nullBytes, emptyString bool) {
		o := Options{}
		if nullBytes {
			o.JSONNull = "optional_bytes"
		}
		if emptyString {
			o.JSONEmptyArray = "optional_string"
		}
		e := newExpander(t, o)
		agree(t, e, newExpander(t, o), payload)
		s, v, outcome, err := e.Expand(payload)
		if (err == nil) != (outcome == Expanded) {
			t.Fatalf("outcome %d with %v", outcome, err)
		}
		c := plain(t)
		switch outcome {
		case Kept:
			if s != nil || v.Valid {
				t.Fatal("kept, but with a schema or a value")
			}
			return
		case Replaced:
			if _, _, err := c.Convert(nil, s, v); err == nil && s != nil {
				t.Fatal("a string was written under the schema of an object")
			}
			return
		}
		out, null, err := c.Convert(nil, s, v)
		if err != nil || null {
			t.Fatalf("not written: %v", err)
		}
		if !json.Valid(out) {
			t.Fatalf("not JSON: %s", out)
		}
		if bytes.Contains(out, []byte("Infinity")) || nullBytes != emptyString {
			return
		}
		// Merged objects gain nulls, which only the first pass may drop; one
		// more pass has to be stable.
		second := again(t, e, c, out)
		if third := again(t, e, c, second); !bytes.Equal(second, third) {
			t.Fatalf("not stable:\n%s\n%s", second, third)
		}
	})
}

func again(t *testing.T, e *Expander, c kafkaconnect.Converter, text []byte) []byte {
	t.Helper()
	s, v, outcome, err := e.Expand(text)
	if outcome != Expanded {
		t.Skip(err) // such as an array whose elements were all dropped
	}
	out, _, err := c.Convert(nil, s, v)
	must.OK(t, err)
	return out
}
