package router_test

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/testkit/allocs"
)

func TestTraceColumn(t *testing.T) {
	o := config(t, "table.fields.additional.placement", "own:header:traceparent")
	o.TraceColumn = "ctx"
	b := setup(t, o, with(col{name: "ctx", typ: text}, col{name: "own", typ: text}))
	const properties = "#Mon\ntracestate=a\\=b\ntraceparent=00-1\n"
	for own, want := range map[string]string{null: "[traceparent=00-1 tracestate=a=b id=", "00-2": " traceparent=00-2]"} {
		row := usualRow(properties, own)
		if got := show(b.must(row)); !strings.Contains(got, want) || strings.Count(got, "traceparent") != 1 {
			t.Errorf("got %s, want %s", got, want)
		}
		c := b.change(decoder.KindInsert, nil, row)
		if n := allocs.PerRun(20, func() { _, _ = b.plan.Record(c, &b.rec) }); n != 0 {
			t.Errorf("%v allocations per event", n)
		}
	}
}
