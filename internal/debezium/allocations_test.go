package debezium

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/debezium/column"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/registry"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/internal/testkit/allocs"
	"github.com/walpost/walpost/internal/testkit/must"
	fake "github.com/walpost/walpost/internal/testkit/registry"
	"github.com/walpost/walpost/sink"
)

// hotPath is a connector, and the rows that it translates in turn.
type hotPath struct {
	name      string
	class     string // of the value converter
	options   map[string]string
	expand    bool
	placement string
	after     []transform.Config
	payloads  []string        // nil: one order
	column    column.TypeInfo // of the payload; zero: jsonb
}

// order is a payload like the benchmark's, with a number of lines and a member whose name makes the shape.
func order(lines, shape int) string {
	return fmt.Sprintf(`{"seq": 123456, "note": "%s", "lines": [%s{"sku": "SKU-1", "count": 3}], "order": "e10adc3949ba59abbe56e057f20f883e", `+
		`"amount": 234.5600000000000000, "status%d": "placed", "currency": "EUR", "customer": "81dc9bdb52d04dc20036dbd8313ed055"}`,
		strings.Repeat("x", 40), strings.Repeat(`{"sku": "SKU-825", "count": 4}, `, lines-1), shape)
}

func shapes(n int) (payloads []string) {
	for i := range n {
		payloads = append(payloads, order(2, i))
	}
	return payloads
}

func step(class string, pairs ...string) transform.Config {
	c := transform.Config{Alias: "t", Class: class, Options: map[string]string{}}
	for i := 0; i < len(pairs); i += 2 {
		c.Options[pairs[i]] = pairs[i+1]
	}
	return c
}

func hotPaths() (all []hotPath) {
	noSchema := map[string]string{"schemas.enable": "false"}
	for _, p := range []hotPath{
		{name: "String", class: kafkaconnect.ClassString},
		{name: "JSON", class: kafkaconnect.ClassJSON, options: noSchema},
		{name: "JSON with schema", class: kafkaconnect.ClassJSON},
		{name: "Avro", class: registry.ClassConfluentAvro},
		{name: "Protobuf", class: registry.ClassProtobuf},
		{name: "JSON Schema", class: registry.ClassJSONSchema},
		{name: "Apicurio Avro", class: registry.ClassApicurioAvro},
		{name: "Apicurio JSON", class: registry.ClassApicurioJSON},
	} {
		all = append(all, p)
		p.name, p.expand = "expanded "+p.name, true
		all = append(all, p)
	}
	for _, p := range []hotPath{
		{name: "10 times the size", payloads: []string{order(85, 0)}},
		{name: "1000 shapes", payloads: shapes(1000)},
		{name: "1000 shapes with schema", payloads: shapes(1000), class: kafkaconnect.ClassJSON},
		{name: "1000 shapes in Avro", payloads: shapes(1000), class: registry.ClassConfluentAvro},
		{name: "irregular", payloads: []string{
			`{"a":null,"b":[],"c":"\"é\u00e9\n","d":[{"x":1,"y":null},{"x":2,"y":[1.5e3]},{"z":true}],"e":1700000000000000000,"f":48.137154312345678}`,
		}},
		{name: "envelope", placement: ",type:envelope:kind"},
		{name: "transforms", after: []transform.Config{
			step("RegexRouter", "regex", "outbox(.*)", "replacement", "shop$1"), step("TimestampRouter"),
			step("InsertHeader", "header", "source", "value.literal", "shop"), step("DropHeaders", "headers", "eventType"),
			step("HeaderFrom$Value", "fields", "currency", "headers", "currency", "operation", "move"),
			step("InsertField$Value", "topic.field", "topic", "timestamp.field", "at", "static.field", "from", "static.value", "shop"),
			step("TimestampConverter$Value", "field", "at", "target.type", "string", "format", "yyyy-MM-dd'T'HH:mm:ss.SSSX"),
			step("ReplaceField$Value", "renames", "note:remark"), step("MaskField$Value", "fields", "customer", "replacement", "***"),
			step("Cast$Value", "spec", "seq:string,amount:string"), step("Flatten$Value"), step("SetSchemaMetadata$Value", "schema.name", "Order"),
			step("ValueToKey", "fields", "order"), step("ExtractField$Key", "field", "order"), step("HoistField$Value", "field", "data"),
		}},
	} {
		if p.name, p.expand = "expanded, "+p.name, true; p.class == "" {
			p.class, p.options = kafkaconnect.ClassJSON, noSchema
		}
		all = append(all, p)
	}
	return all
}

// compile returns the connector's plan for an outbox table.
func (h *hotPath) compile(t testing.TB, schemas *fake.Registry, limit int64) *plan {
	t.Helper()
	options := map[string]string{"schema.registry.url": schemas.URL, "apicurio.registry.url": schemas.URL, "apicurio.registry.auto-register": "true"}
	maps.Copy(options, h.options)
	spec := &connectorconfig.Spec{
		Key:    connectorconfig.ConverterSpec{Class: kafkaconnect.ClassString},
		Value:  connectorconfig.ConverterSpec{Class: h.class, Options: options},
		Header: connectorconfig.ConverterSpec{Class: kafkaconnect.ClassSimpleHeader},
	}
	o := &spec.Router
	o.TopicPrefix, o.ContextHeaders, o.ExpandJSON, o.After, o.Placement = "app", 4, h.expand, h.after, "type:header:eventType"+h.placement
	opt := Options{Config: &pgx.ConnConfig{}, Spec: spec, ExpandLimit: limit, Log: zap.NewNop()}
	r, err := newRouter(opt, nil)
	must.OK(t, err)

	rel := &decoder.Relation{Namespace: "public", Name: "outbox"}
	var columns []column.Info
	for i, name := range []string{"id", "aggregatetype", "aggregateid", "type", "payload"} {
		info := column.TypeInfo{OID: []uint32{2950, 25, 25, 25, 3802}[i], Kind: 'b'} // uuid, text, jsonb
		if name == "payload" && h.column.OID != 0 {
			info = h.column
		}
		rel.Columns = append(rel.Columns, decoder.Column{Name: name, TypeOID: info.OID, TypeMod: -1})
		columns = append(columns, column.Info{Name: name, TypeOID: info.OID, TypeMod: -1, Type: info})
	}
	plans, err := compileFacts(rel, columns, r.Compile)
	must.OK(t, err)
	return &plan{translator: &Translator{opt: opt, allowed: map[string]bool{}}, compiled: plans}
}

// insertion is a row of the plan's table.
func insertion(p *plan, aggregateType, payload string) *decoder.Change {
	c := &decoder.Change{Kind: decoder.KindInsert, Relation: p.current.Relation(), Transaction: &decoder.Transaction{CommitTime: time.Unix(1700000000, 0)}}
	for _, text := range []string{"da8d6de6-3b77-45ff-8f44-57db55a7a06c", aggregateType, "customer-1234", "OrderPlaced", payload} {
		c.New = append(c.New, decoder.Value{Kind: decoder.Text, Data: []byte(text)})
	}
	return c
}

// start returns a function that translates the next row, after it has seen each once. Rows alternate between two topics.
func (h *hotPath) start(t testing.TB, schemas *fake.Registry) (next func(), rows int) {
	t.Helper()
	p := h.compile(t, schemas, 4<<20)
	payloads := h.payloads
	if len(payloads) == 0 {
		payloads = shapes(1)
	}
	var changes []*decoder.Change
	for i := range max(len(payloads), 2) {
		changes = append(changes, insertion(p, []string{"Order", "Invoice"}[i%2], payloads[i%len(payloads)]))
	}
	var rec sink.Record
	at := 0
	next = func() {
		if made, err := p.Record(changes[at], &rec); !made || err != nil {
			t.Fatal(made, err)
		}
		at = (at + 1) % len(changes)
	}
	for range changes {
		next()
	}
	return next, len(changes)
}

// TestRecordsDoNotAllocate: once its shape and topic are known, a row costs no allocation.
func TestRecordsDoNotAllocate(t *testing.T) { //nolint:paralleltest // it counts allocations
	for _, h := range hotPaths() {
		synctest.Test(t, func(t *testing.T) {
			schemas := fake.Start(nil)
			next, rows := h.start(t, schemas)
			schemas.Close()
			// AllocsPerRun counts the whole process, so the goroutines of the registry and its client must have exited.
			synctest.Wait()
			if n := allocs.PerRun(10, func() {
				for range rows {
					next()
				}
			}); n != 0 {
				t.Errorf("%s: %v allocations in %d rows", h.name, n, rows)
			}
		})
	}
}

func BenchmarkRecord(b *testing.B) {
	for _, h := range hotPaths() {
		b.Run(h.name, func(b *testing.B) {
			schemas := fake.Start(nil)
			defer schemas.Close()
			next, _ := h.start(b, schemas)
			b.ReportAllocs()
			for b.Loop() {
				next()
			}
		})
	}
}
