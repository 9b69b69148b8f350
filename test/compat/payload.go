package main

import (
	"math/rand/v2"
	"strings"
)

// payloads writes JSON as applications do: members are optional or null at any depth, arrays can be
// empty or mixed, and numbers are whole or fractional. Its limits keep Debezium's result comparable.
type payloads struct {
	// uniform gives the objects of an array one structure. Before 3.8, a merged schema varies between runs.
	uniform bool
	// fitting avoids values that do not fit the inferred schema. Before 3.7.1, they end Debezium's task.
	fitting bool
	// noNestedNulls avoids null members of an element's nested objects. With optional_bytes, they make a
	// payload fit in some runs only.
	noNestedNulls bool
	avroNames     bool
}

// payloadWriter is the state at one place in a payload.
type payloadWriter struct {
	payloads
	form, values dice // form decides the structure and the types
	depth        int
	inArray      int // objects entered since the outermost array began, plus one
}

// misfits do not fit the schema that Debezium infers for them.
var misfits = []string{
	`{"items": [{"price": 10}, {"price": 9.99}]}`, `{"items": [{"to": 2}, {"to": "x"}]}`, `{"items": [{"id": 1}, {"id": 3000000000}]}`,
	`[{"a": 1}]`, `[]`, `[1, 2]`, `{"id": 18446744073709551615}`, `{"grid": [[1], [2.5]]}`, `{"items": [{"a": 1}, null, {"b": 2}]}`,
}

// literal returns a payload as an SQL literal.
func (p payloads) literal(d dice) string {
	switch {
	case !p.fitting && d.one(12):
		return quote(pick(d, misfits...))
	case d.one(30):
		return quote(pick(d, `"text"`, "null", "17", "{}"))
	}
	return quote(p.document(d))
}

// document returns a JSON object.
func (p payloads) document(d dice) string {
	return payloadWriter{payloads: p, form: d, values: d}.object()
}

func (w payloadWriter) object() string {
	names := []string{"id", "name", "price", "paid", "tags", "rates"}
	if !w.avroNames {
		names = append(names, pick(w.form, "with space", "ünï", "a.b"))
	}
	if w.depth++; w.inArray > 0 {
		w.inArray++
	}
	scalars := len(names)
	names = append(names, []string{"attrs", "items", "grid"}[:4-w.depth]...)
	var members []string
	for i, name := range names {
		if i < scalars && !w.form.one(3) || i >= scalars && w.form.one(3) {
			continue
		}
		value := "null"
		if !w.form.one(8) || w.noNestedNulls && w.inArray > 2 {
			value = w.member(name)
		}
		members = append(members, `"`+name+`": `+value)
	}
	if w.form.one(6) {
		w.form.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	}
	return "{" + strings.Join(members, ", ") + "}"
}

// member returns a value of the type that the name usually has.
func (w payloadWriter) member(name string) string {
	otherType := w.form.one(3) && (w.inArray == 0 || !w.fitting && w.form.one(4))
	switch name {
	case "id":
		if otherType {
			return pick(w.form, "2147483648", "-9007199254740993", `"a-1"`)
		}
		return pick(w.values, "0", "-1", "42", "2147483647")
	case "price":
		if otherType {
			return pick(w.values, "10", "0")
		}
		return pick(w.values, "9.99", "1.50", "10.0", "0.0000001", "12345678.9")
	case "paid":
		return pick(w.values, "true", "false")
	case "tags":
		return pick(w.form, "[]", `["a"]`, `["a", "", "b"]`, `["dog", null]`, `[null, "cat"]`)
	case "rates":
		if otherType {
			return pick(w.form, "[1, 2]", "[1, 2.5]", "[1, 3000000000]", `[1, "a"]`, "[null]", `[{"a": 1}, 2]`, "[true]", "[[], [1]]", "[[1], []]")
		}
		return pick(w.form, "[]", "[1.5, 2.5]", "[null, 0.1]")
	case "attrs":
		return w.object()
	case "items":
		return w.objects()
	case "grid":
		if otherType && !w.avroNames && !w.noNestedNulls { // structs in an array of arrays have no name
			return "[" + w.objects() + ", " + w.objects() + "]"
		}
		return "[[1], [2, 3]]"
	}
	return pick(w.values, `"text"`, `""`, `"Grüße 😀"`, `"\u00e9\ud83d\ude00\t\"\\\/"`)
}

// objects returns an array of objects.
func (w payloadWriter) objects() string {
	w.inArray = max(w.inArray, 1)
	structure := w.form.Uint64()
	elements := make([]string, w.form.IntN(4))
	for i := range elements {
		element := w
		if w.uniform {
			element.form = dice{rand.New(rand.NewPCG(structure, 0))}
		}
		if elements[i] = element.object(); !w.fitting && w.form.one(20) {
			elements[i] = "null"
		}
	}
	return "[" + strings.Join(elements, ", ") + "]"
}
