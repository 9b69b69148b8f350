package debezium

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/debezium/column"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/testkit/race"
	fake "github.com/walpost/walpost/internal/testkit/registry"
	"github.com/walpost/walpost/sink"
)

const (
	eventLimit   = 1 << 20               // the lowest relay.max_event_bytes
	maxAllocated = 20*eventLimit + 8<<20 // as docs/reference/debezium.md states
)

// numbered joins n copies of a text with commas, and replaces # by the number of the copy.
func numbered(text string, n int) string {
	list := make([]string, n)
	for i := range list {
		list[i] = strings.ReplaceAll(text, "#", fmt.Sprint(i))
	}
	return strings.Join(list, ",")
}

// amplifying builds a JSON object of at most eventLimit bytes by wrapping a value in random
// constructs that grow in translation. Sizes are spread over their orders of magnitude.
func amplifying(random *rand.Rand) string {
	size := func(most int) int { return 1 + random.IntN(max(most>>random.IntN(10), 1)) }
	pick := func(list ...string) string { return list[random.IntN(len(list))] }
	text := pick(`1`, `{}`, `{"b":1}`, `null`, `1e308`, `1e999999999`, `"😀"`, `[[1]]`)
	for range 1 + random.IntN(3) {
		name := pick("a", "a", strings.Repeat(pick("a", "a", "a.", "😀", " ", `\u0001`), size(8000)))
		room := func(each int) int { return size((eventLimit - len(text)) / (each + 16)) }
		switch each := len(name) + len(text); random.IntN(5) {
		case 0: // objects whose members differ
			text = "[" + numbered(`{"`+name+`#":`+text+"}", room(each)) + "]"
		case 1: // a member that all other objects lack
			text = `[{"` + name + `":` + text + "}," + numbered("{}", room(0)) + "]"
		case 2: // many members below one name
			text = `{"` + name + `":{` + numbered(`"m#":`+text, room(len(text))) + "}}"
		case 3: // many elements below one name
			text = `{"` + name + `":[` + numbered(text, room(len(text))) + "]}"
		case 4: // deep nesting
			depth := min(room(len(name)), 450)
			text = strings.Repeat(`{"`+name+`":`, depth) + text + strings.Repeat("}", depth)
		}
	}
	if text = `{"currency":"EUR","order":"1","items":` + text + "}"; len(text) > eventLimit {
		return amplifying(random)
	}
	return text
}

// translate makes a row's record as the relay does, and fails the test if that allocates too much.
func translate(t *testing.T, name string, p *plan, aggregateType, payload string) (tooLarge bool) {
	t.Helper()
	c := insertion(p, aggregateType, payload)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := p.Record(c, &sink.Record{})
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > maxAllocated {
		t.Errorf("%s: a payload of %d bytes allocated %d MiB: %.120s", name, len(payload), n>>20, payload)
	}
	reject, ok := errors.AsType[*event.Reject](err)
	return ok && reject.TooLarge
}

// TestAllocationIsBounded: no row makes a translator allocate more than the documented limit.
func TestAllocationIsBounded(t *testing.T) { //nolint:paralleltest // it counts allocations
	if race.Enabled {
		t.Skip("it measures memory in one goroutine, which the race detector only slows down")
	}
	schemas := fake.Start(nil)
	defer schemas.Close()
	random := rand.New(rand.NewPCG(1, 2))
	for _, h := range hotPaths() {
		if !h.expand || h.payloads != nil {
			continue
		}
		p := h.compile(t, schemas, eventLimit)
		const rows = 60
		refused := 0
		for range rows {
			if translate(t, h.name, p, "Order", amplifying(random)) {
				refused++
			}
		}
		if refused == 0 || refused == rows {
			t.Errorf("%s: %d of %d rows are too large; the test needs both kinds", h.name, refused, rows)
		}
	}
}

// TestEachStageIsCharged: a row within a stage's limit is published, and one above it is too large.
// The key of that row is still known, so that later events of its aggregate are blocked.
func TestEachStageIsCharged(t *testing.T) { //nolint:paralleltest // it counts allocations
	integers := column.TypeInfo{OID: 1007, Kind: 'b', Elem: &column.TypeInfo{OID: 23, Kind: 'b'}}
	extension := func(name string) column.TypeInfo { return column.TypeInfo{OID: 20000, Name: name, Kind: 'b'} }
	copies := []transform.Config{step("HeaderFrom$Value", "fields", numbered("a", 50), "headers", numbered("h#", 50), "operation", "copy")}
	masks := slices.Repeat([]transform.Config{step("MaskField$Value", "fields", "m0")}, 10)
	schemas := fake.Start(nil)
	defer schemas.Close()
	for _, test := range []struct {
		hotPath
		format, element string
		fits, exceeds   int // elements
	}{
		{hotPath{name: "distinct members", expand: true}, `{"a":[%s]}`, `{"sku-#":2}`, 90, 2000},
		{hotPath{name: "a long name that objects lack", expand: true}, `{"a":[{"` + strings.Repeat("x", 9000) + `":1},%s]}`, `{}`, 100, 5000},
		{hotPath{name: "empty objects with a long path", expand: true}, `{"` + strings.Repeat("x", 9000) + `":[%s]}`, `{}`, 100, 5000},
		{hotPath{name: "members with a long path", expand: true}, `{"` + strings.Repeat("x", 9000) + `":{%s}}`, `"m#":1`, 40, 200},
		{hotPath{name: "transforms", expand: true, after: masks}, `{%s}`, `"m#":1`, 1000, 3000},
		{hotPath{name: "header copies", expand: true, after: copies}, `{"a":"%s"}`, `x`, 20_000, 500_000},
		{hotPath{name: "columns in headers", placement: "," + numbered("payload:header:h#", 50)}, `"%s"`, `x`, 20_000, 500_000},
		{hotPath{name: "escapes", column: column.TypeInfo{OID: 25, Kind: 'b'}}, `%s`, strings.Repeat("\x01", 99), 3000, 10_000},
		{hotPath{name: "array", column: integers}, `{%s}`, `0`, 10_000, 500_000},
		{hotPath{name: "vector", column: extension("vector")}, `[%s]`, `0`, 10_000, 16_000},
		{hotPath{name: "sparse vector", column: extension("sparsevec")}, `{%s}/16000`, `#:1`, 5000, 16_000},
		{hotPath{name: "hstore", column: extension("hstore")}, `"a"=>"",%s`, ` "#"=>""`, 5000, 70_000},
	} {
		test.class = kafkaconnect.ClassJSON
		p := test.compile(t, schemas, eventLimit)
		large := fmt.Sprintf(test.format, numbered(test.element, test.exceeds))
		if !translate(t, test.name, p, "Order", large) {
			t.Errorf("%s: %d elements are not too large", test.name, test.exceeds)
		}
		if _, key, ok := p.Place(insertion(p, "Order", large)); !ok || string(key) != "customer-1234" {
			t.Errorf("%s: the key is %q", test.name, key)
		}
		if made, err := p.Record(insertion(p, "Order", fmt.Sprintf(test.format, numbered(test.element, test.fits))), &sink.Record{}); !made {
			t.Errorf("%s: %d elements: %v", test.name, test.fits, err)
		}
	}
	p := (&hotPath{class: kafkaconnect.ClassString}).compile(t, schemas, eventLimit)
	if !translate(t, "routing", p, strings.Repeat("x", 100_000), "{}") {
		t.Error("a routing value of 100 kB is not too large")
	}
}

// TestCachesAreBounded: rows that each bring a new schema or routing value do not stay in memory.
func TestCachesAreBounded(t *testing.T) { //nolint:paralleltest // it measures the heap
	if race.Enabled {
		t.Skip("it measures memory in one goroutine, which the race detector only slows down")
	}
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	long := strings.Repeat("x", 40_000)
	nested := func(i int) string { return fmt.Sprintf(`{"n%d":1,"%s":{%s}}`, i, long, numbered(`"m#":1`, 8)) }
	for _, test := range []struct {
		hotPath
		rows int
		row  func(i int) (aggregateType, payload string)
	}{
		{hotPath{name: "transforms", after: []transform.Config{step("Flatten$Value")}}, 120, func(i int) (string, string) { return "Order", nested(i) }},
		{hotPath{name: "envelopes", placement: ",type:envelope:kind"}, 400, func(i int) (string, string) { return "Order", nested(i) }},
		{hotPath{name: "topics", after: []transform.Config{step("RegexRouter", "regex", "outbox.*", "replacement", "all")}}, 400,
			func(i int) (string, string) { return fmt.Sprint(long, i), "{}" }},
	} {
		test.class, test.options, test.expand = kafkaconnect.ClassJSON, map[string]string{"schemas.enable": "false"}, true
		schemas := fake.Start(nil)
		p := test.compile(t, schemas, eventLimit)
		schemas.Close()
		before := heap()
		for i := range test.rows {
			aggregateType, payload := test.row(i)
			if made, err := p.Record(insertion(p, aggregateType, payload), &sink.Record{}); !made {
				t.Fatalf("%s: %v", test.name, err)
			}
		}
		if n := heap() - before; n > 16<<20 {
			t.Errorf("%s: %d MiB stay in memory", test.name, n>>20)
		}
		runtime.KeepAlive(p)
	}
}
