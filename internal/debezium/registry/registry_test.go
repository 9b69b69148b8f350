package registry

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/iskorotkov/avro/v2"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/testkit/allocs"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/registry"
)

func text(s string) kafkaconnect.Value { return kafkaconnect.Value{Valid: true, Bytes: []byte(s)} }

func number(n int64) kafkaconnect.Value { return kafkaconnect.Value{Valid: true, Int: n} }

func list(v ...kafkaconnect.Value) kafkaconnect.Value {
	return kafkaconnect.Value{Valid: true, List: v}
}

func start(t *testing.T, class string, role kafkaconnect.Role, options map[string]string, more ...kafkaconnect.Options) kafkaconnect.Registered {
	t.Helper()
	c, err := New(class, role, options, append(more, kafkaconnect.Options{})[0])
	must.OK(t, err)
	return c.(kafkaconnect.Registered)
}

func convert(t *testing.T, c kafkaconnect.Converter, s *kafkaconnect.Schema, v kafkaconnect.Value) string {
	t.Helper()
	out, null, err := c.Convert(nil, s, v)
	if err != nil || null {
		t.Fatalf("null %t, %v", null, err)
	}
	return hex.EncodeToString(out)
}

var (
	document = &kafkaconnect.Schema{Type: kafkaconnect.String, Optional: true}
	// expanded is what the router makes of a payload {"a": 1}.
	expanded = &kafkaconnect.Schema{Type: kafkaconnect.Struct, Optional: true, Name: "payload", Fields: []kafkaconnect.Field{
		{Name: "a", Schema: &kafkaconnect.Schema{Type: kafkaconnect.Int32, Optional: true}},
	}}
	raw = &kafkaconnect.Schema{Type: kafkaconnect.Bytes}
)

// The wire of the corpora avro-* in test/compat was recorded from Apicurio's
// converter; what Confluent's does otherwise is in its source alone.
func TestConfluent(t *testing.T) {
	r := registry.Start(nil)
	defer r.Close()
	c := start(t, ClassConfluentAvro, kafkaconnect.RoleValue, map[string]string{"schema.registry.url": r.URL})
	c.Topic("a")
	for _, row := range []struct {
		name   string
		schema *kafkaconnect.Schema
		value  kafkaconnect.Value
		want   string
	}{
		{"text", document, text("x"), "00" + "00000001" + "02" + "0278"},
		{"an expanded payload has the branch of its union", expanded, list(number(1)), "00" + "00000002" + "02" + "02" + "02"},
		{"bytes stand alone", raw, text("xyz"), "00" + "00000003" + "78797a"},
	} {
		if got := convert(t, c, row.schema, row.value); got != row.want {
			t.Errorf("%s: %s, want %s", row.name, got, row.want)
		}
	}
	c.Topic("b")
	if got := convert(t, c, document, text("x")); got[:10] != "0000000001" {
		t.Errorf("the same schema has another number for another topic: %s", got)
	}
	var names []string
	for _, s := range r.Schemas() {
		names = append(names, s.Artifact)
	}
	if got := strings.Join(names, " "); got != "a-value a-value a-value b-value" {
		t.Errorf("registered %s", got)
	}
	before := r.Requests()
	buf, value := make([]byte, 0, 64), text("y")
	allocations := allocs.PerRun(100, func() { _, _, _ = c.Convert(buf, document, value) })
	if r.Requests() != before || allocations > 0 {
		t.Errorf("a known schema costs %d requests and %.0f allocations", r.Requests()-before, allocations)
	}
}

func TestRegistryAway(t *testing.T) {
	r := registry.Start(nil)
	defer r.Close()
	options := map[string]string{"apicurio.registry.url": r.URL, "apicurio.registry.headers.enabled": "false"}
	c := start(t, ClassApicurioAvro, kafkaconnect.RoleValue, options)
	c.Topic("a")
	fault := func(c kafkaconnect.Converter) *kafkaconnect.Error {
		_, _, err := c.Convert(nil, document, text("x"))
		var e *kafkaconnect.Error
		if !errors.As(err, &e) {
			t.Fatalf("got %v", err)
		}
		return e
	}
	if e := fault(c); e.Passing || !strings.Contains(e.Error(), "No artifact with ID 'a-value'") {
		t.Errorf("a schema that is not registered: %v", e)
	}
	options["apicurio.registry.auto-register"] = "true"
	c = start(t, ClassApicurioAvro, kafkaconnect.RoleValue, options)
	c.Topic("a")
	r.Down.Store(true)
	if e := fault(c); !e.Passing {
		t.Errorf("a registry that is down does not pass: %v", e)
	}
	r.Down.Store(false)
	if got := convert(t, c, document, text("x")); got != "00"+"0000000000000001"+"02"+"0278" {
		t.Errorf("after it came back: %s", got)
	}
}

func TestNewestVersion(t *testing.T) {
	const record = `{"type":"record","name":"Order","namespace":"com.example","fields":[{"name":%q,"type":["null","int"]}]}`
	for name, ok := range map[string]bool{"a": true, "b": false} {
		r := registry.Start(map[string]string{"t-value": strings.Replace(record, "%q", `"`+name+`"`, 1)})
		c := start(t, ClassConfluentAvro, kafkaconnect.RoleValue, map[string]string{
			"schema.registry.url": r.URL, "auto.register.schemas": "false", "use.latest.version": "true", "latest.compatibility.strict": "false",
		})
		c.Topic("t")
		out, _, err := c.Convert(nil, expanded, list(number(1)))
		if ok && hex.EncodeToString(out) != "00"+"00000001"+"0202" || ok != (err == nil) {
			t.Errorf("member %s: %x, %v", name, out, err)
		}
		r.Close()
	}
}

// TestReadable reads with a library what was written.
func TestReadable(t *testing.T) {
	s := &kafkaconnect.Schema{Type: kafkaconnect.Struct, Name: "x.Value", Fields: []kafkaconnect.Field{
		{Name: "f", Schema: &kafkaconnect.Schema{Type: kafkaconnect.Float32}},
		{Name: "d", Schema: &kafkaconnect.Schema{Type: kafkaconnect.Float64, Optional: true, Default: &kafkaconnect.Value{Valid: true, Float: 1.5}}},
		{Name: "m", Schema: &kafkaconnect.Schema{Type: kafkaconnect.Map, Key: &kafkaconnect.Schema{Type: kafkaconnect.String}, Elem: document}},
		{Name: "inner", Schema: &kafkaconnect.Schema{Type: kafkaconnect.Struct, Fields: []kafkaconnect.Field{{Name: "i", Schema: &kafkaconnect.Schema{Type: kafkaconnect.Int16}}}}},
		{Name: "same", Schema: &kafkaconnect.Schema{Type: kafkaconnect.Array, Elem: &kafkaconnect.Schema{Type: kafkaconnect.Struct, Fields: []kafkaconnect.Field{{Name: "i", Schema: &kafkaconnect.Schema{Type: kafkaconnect.Int16}}}}}},
		{Name: "b", Schema: &kafkaconnect.Schema{Type: kafkaconnect.Boolean}},
	}}
	v := list(kafkaconnect.Value{Valid: true, Float: 0.5}, kafkaconnect.Value{}, list(text("k"), kafkaconnect.Value{}, text("l"), text("v")),
		list(number(-300)), list(list(number(7)), list(number(8))), number(1))
	r := registry.Start(nil)
	defer r.Close()
	c := start(t, ClassApicurioAvro, kafkaconnect.RoleKey, map[string]string{"apicurio.registry.url": r.URL, "apicurio.registry.auto-register": "true"})
	c.Topic("t")
	out, _, err := c.Convert(nil, s, v)
	must.OK(t, err)
	registered := r.Schemas()[0]
	if strings.Count(registered.Text, `"fields"`) != 2 || registered.Artifact != "t-key" {
		t.Errorf("%s is %s: the inner record is written out once", registered.Artifact, registered.Text)
	}
	schema, err := avro.ParseWithCache(registered.Text, "", &avro.SchemaCache{})
	must.OK(t, err)
	var got map[string]any
	must.OK(t, avro.Unmarshal(schema, out, &got))
	if text, want := fmt.Sprint(got), "map[b:true d:1.5 f:0.5 inner:map[i:-300] m:map[k:<nil> l:v] same:[map[i:7] map[i:8]]]"; text != want {
		t.Errorf("read %s, want %s", text, want)
	}
	if h := c.Headers(); len(h) != 2 || h[0].Name != "apicurio.key.globalId" || !bytes.Equal(h[0].Value, []byte{0, 0, 0, 0, 0, 0, 0, 1}) || string(h[1].Value) != "BINARY" {
		t.Errorf("headers %q", h)
	}
}

func TestNames(t *testing.T) {
	bad := &kafkaconnect.Schema{Type: kafkaconnect.Struct, Fields: []kafkaconnect.Field{{Name: "first-name", Schema: document}}}
	r := registry.Start(nil)
	defer r.Close()
	options := map[string]string{"schema.registry.url": r.URL}
	c := start(t, ClassConfluentAvro, kafkaconnect.RoleValue, options)
	if _, _, err := c.Convert(nil, bad, list(text("x"))); err == nil || !strings.Contains(err.Error(), `"first-name"`) {
		t.Errorf("got %v", err)
	}
	options["scrub.invalid.names"] = "true"
	c = start(t, ClassConfluentAvro, kafkaconnect.RoleValue, options)
	convert(t, c, bad, list(text("x")))
	if s := r.Schemas(); !strings.Contains(s[0].Text, `"first_name"`) {
		t.Errorf("registered %s", s[0].Text)
	}
}

// TestHashOrder has the order that a HashMap of Java 21 prints.
func TestHashOrder(t *testing.T) {
	keys := []string{"banana", "apple", "cherry", "date", "elderberry", "fig", "grape"}
	var pairs []kafkaconnect.Value
	for _, k := range keys {
		pairs = append(pairs, text(k), kafkaconnect.Value{})
	}
	var got []string
	for _, i := range hashOrder(pairs) {
		got = append(got, string(pairs[i].Bytes))
	}
	if s := strings.Join(got, " "); s != "banana date apple cherry fig grape elderberry" {
		t.Errorf("got %s", s)
	}
}

// An address of version 3 says that the converter is of version 3, with its defaults: four
// bytes in front of the value.
func TestThirdVersion(t *testing.T) {
	t.Parallel()
	r := registry.Start(nil)
	defer r.Close()
	c := start(t, ClassApicurioAvro, kafkaconnect.RoleValue, map[string]string{
		"apicurio.registry.url": r.URL + "/apis/registry/v3", "apicurio.registry.auto-register": "true",
	})
	c.Topic("t")
	if got := convert(t, c, document, text("x")); got != "00"+"00000001"+"02"+"0278" || len(c.Headers()) > 0 {
		t.Errorf("got %s, with headers %v", got, c.Headers())
	}
}

// A payload that could not be expanded has a schema and is a text.
func TestNotExpanded(t *testing.T) {
	t.Parallel()
	r := registry.Start(map[string]string{"t-value": `{"type":"record","name":"payload","fields":[{"name":"a","type":["null","int"]}]}`})
	defer r.Close()
	c := start(t, ClassConfluentAvro, kafkaconnect.RoleValue, map[string]string{
		"schema.registry.url": r.URL, "auto.register.schemas": "false", "use.latest.version": "true", "latest.compatibility.strict": "false",
	})
	c.Topic("t")
	unexpanded := text(`{"a": 1}`)
	unexpanded.Text = true
	record := *expanded
	record.Optional = false
	outer := &kafkaconnect.Schema{Type: kafkaconnect.Struct, Name: "payload", Fields: []kafkaconnect.Field{{Name: "a", Schema: &record}}}
	for name, row := range map[string]struct {
		schema *kafkaconnect.Schema
		value  kafkaconnect.Value
	}{"whole": {expanded, unexpanded}, "in a struct": {outer, list(unexpanded)}} {
		if _, _, err := c.Convert(nil, row.schema, row.value); err == nil {
			t.Errorf("%s: a record was made", name)
		}
	}
}
