package dedup

import (
	"slices"
	"testing"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/testkit/allocs"
)

const someUUID = "0b6f1c1e-52a3-4c0e-9d55-7f3f0c6d8a11"

// scanned returns the index of a scan that has found these records.
func scanned(opt TailOptions, own bool, records ...Content) *Index {
	opt.MaxEvents = DefaultMaxEvents
	tail, h := newTail(opt), NewHasher()
	for _, c := range records {
		exact, alias := opt.digests(h, c, own)
		tail.addEvent(at("t", 0), entry{digest: exact, alias: alias}, own)
	}
	return tail.Index
}

// registered returns an event whose key and value have a schema id in the given place.
func registered(id string, at codec.SchemaID, schema byte, body string) Content {
	c := Content{Topic: "t", Headers: []codec.Header{{Name: IDHeader, Value: []byte(id)}}}
	var prefix []byte
	switch {
	case at.JSON:
		prefix = append([]byte(`{"schemaId":`), '0'+schema, ',')
	case at.Prefix > 0:
		prefix = append(make([]byte, at.Prefix-1), schema)
	default:
		c.Headers = append(c.Headers, codec.Header{Name: at.Header, Value: []byte{schema}})
	}
	c.Key = slices.Concat(prefix, []byte("k"))
	c.Value = slices.Concat(prefix, []byte(body))
	return c
}

func TestI11SchemaIDs(t *testing.T) {
	for _, at := range []codec.SchemaID{{Prefix: 5}, {Prefix: 9}, {Header: "apicurio.value.globalId"}, {JSON: true}} {
		opt := TailOptions{SchemaIDs: codec.SchemaIDs{Key: at, Value: at}}
		for _, id := range []string{someUUID, "7"} {
			for _, own := range []bool{true, false} {
				m := NewMatcher(scanned(opt, own, registered(id, at, 1, "v")), 9, false)
				if !m.Match(&Candidate{Content: registered(id, at, 2, "v")}) {
					t.Errorf("%+v, id %s, own %t: no match", at, id, own)
				}
			}
		}

		first, second := registered(someUUID, at, 1, "v"), registered(someUUID, at, 2, "v")
		h := NewHasher()
		for name, test := range map[string]struct {
			index     *Index
			submitted []Content
			want      []bool
		}{
			"a copy counts once":        {scanned(opt, true, first), []Content{first, second}, []bool{true, false}},
			"also after a loose match":  {scanned(opt, true, first), []Content{second, first}, []bool{true, false}},
			"the exact copy goes first": {scanned(opt, true, first, second), []Content{first, second}, []bool{true, true}},
			"another body":              {scanned(opt, true, first), []Content{registered(someUUID, at, 2, "w")}, []bool{false}},
			"no registry":               {scanned(TailOptions{}, true, first), []Content{second}, []bool{false}},
		} {
			if !test.index.Has(h.Sum(first)) {
				t.Errorf("%+v, %s: a stored digest does not find its copy", at, name)
			}
			for i, c := range test.submitted {
				if got := test.index.Take(test.index.DigestOf(h, c)); got != test.want[i] {
					t.Errorf("%+v, %s: record %d matched %t", at, name, i, got)
				}
			}
		}
		index := scanned(opt, true, first)
		if n := allocs.PerRun(10, func() { index.DigestOf(h, second) }); n > 0 {
			t.Errorf("%+v: %.0f allocations", at, n)
		}
	}
}

func TestSchemaIDsWithTraces(t *testing.T) {
	at := codec.SchemaID{Prefix: 5}
	traced := func(schema byte, trace string) Content {
		c := registered(someUUID, at, 1, "v")
		c.Value[4] = schema
		c.Headers = append(c.Headers, codec.Header{Name: "traceparent", Value: []byte(trace)})
		return c
	}
	for own, want := range map[bool]bool{false: true, true: false} {
		index := scanned(TailOptions{IgnoreTraces: true, SchemaIDs: codec.SchemaIDs{Value: at}}, own, traced(1, "a"))
		if got := index.Has(index.DigestOf(NewHasher(), traced(2, "b"))); got != want {
			t.Errorf("own %t: matched %t", own, got)
		}
	}
}
