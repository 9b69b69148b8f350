package event

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/allocs"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestDerivedHeaders(t *testing.T) {
	const cloud = "ce_specversion=1.0 ce_id=7 "
	at := column{"createdAt", oidTimestamptz, "2026-03-04 06:06:07.5+01"}
	trace := column{"ctx", oidText, "#traceparent=no\r\ntracestate=a\\=b\\:c,d\\=e\r\ntraceparent = 00-1-2-01\r\n"}
	for name, c := range map[string]struct {
		table   Table
		columns []column
		want    string
	}{
		"time formats": {
			Table{TimeFormat: "millis", Headers: []HeaderColumn{
				{Column: "createdAt", Name: "a"}, {Column: "createdAt", Name: "b", Format: "rfc3339"}, {Column: "createdAt", Name: "c", Format: "postgres"},
				{Column: "never"}, {Column: "n", Format: "rfc3339"},
			}},
			[]column{at, {"never", oidTimestamp, "infinity"}, {"n", oidInt8, "1000"}},
			"a=1772600767500 b=2026-03-04T05:06:07.5Z c=2026-03-04 06:06:07.5+01 n=1970-01-01T00:00:01Z",
		},
		"templates": {
			Table{Values: []HeaderValue{{"a", "<event_type|last|kebab>/<id>"}, {"absent", "x<aggregate_id>"}, {"b", "<table|snake>"}}},
			[]column{{"type", oidText, "Shop::OrderPlaced"}}, "event_type=Shop::OrderPlaced b=public_sent a=order-placed/7",
		},
		"trace context":    {Table{TraceColumn: "ctx"}, []column{trace}, "traceparent=00-1-2-01 tracestate=a=b:c,d=e"},
		"no trace context": {Table{TraceColumn: "ctx"}, []column{{"ctx", oidText, "#Mon\ntracestate=a\\"}}, ""},
		"a traceparent column wins": {
			Table{TraceColumn: "ctx", Headers: []HeaderColumn{{Column: "traceparent"}}}, []column{trace, {"traceparent", oidText, "own"}}, "traceparent=own",
		},
		"CloudEvent without a time column": {Table{CloudEvents: true}, nil, cloud + "ce_source=/public/sent ce_type=sent content-type=application/json"},
		"CloudEvent of bytes": {
			Table{CloudEvents: true}, []column{at, {"aggregate_id", oidBytea, `\xff`}, {"payload", oidBytea, `\x0a7b7d`}},
			cloud + `ce_source=/public/sent ce_type=sent ce_subject=\xff ce_time=2026-03-04T05:06:07.5Z content-type=application/octet-stream`,
		},
		"CloudEvent with configured attributes": {
			Table{CloudEvents: true, Headers: []HeaderColumn{{Column: "day", Name: "ce_time"}, {Column: "content_type"}}, Values: []HeaderValue{{"ce_source", "/a%20b/<event_type>"}}},
			[]column{at, {"day", oidDate, "2026-01-02"}, {"type", oidText, `A\B%`}, {"content_type", oidText, "text/csv"}},
			`event_type=A\B% content_type=text/csv ` + cloud + `ce_source=/a%20b/A%5CB%25 ce_type=A\B% ce_time=2026-01-02T00:00:00Z content-type=text/csv`,
		},
	} {
		c.table.Table, c.table.Columns = "sent", Columns{ID: "id", Payload: "payload"}
		rel, change := setup(with([]column{{"id", oidInt8, "7"}, {"payload", oidText, " {}\n"}}, c.columns...)...)
		p, ev := plan(t, c.table, rel), new(Event)
		if n := allocs.PerRun(20, func() { must.OK(t, p.Event(change, ev)) }); n != 0 {
			t.Errorf("%s: %v allocations per event", name, n)
		}
		var headers []string
		for _, h := range ev.Headers {
			headers = append(headers, h.Name+"="+string(h.Value))
		}
		if got := strings.Join(headers, " "); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, c.want)
		}
	}
}

func TestDerivedHeadersRefused(t *testing.T) {
	t.Parallel()
	rel, change := setup(seedRow(column{"due", oidTimestamptz, "infinity"}, column{"aggregate_id", oidText, strings.Repeat("k", 600_000)})...)
	for want, table := range map[string]Table{
		"no time type":    {Headers: []HeaderColumn{{Column: "aggregate_id", Format: "millis"}}},
		"required header": {Headers: []HeaderColumn{{Column: "due", Format: "millis", Required: true}}},
		"headers larger":  {Values: []HeaderValue{{"a", "<aggregate_id><aggregate_id>"}}},
	} {
		table.Table = "outbox"
		p, err := mapper(t, table).Compile(rel, 0)
		if err == nil {
			err = p.Event(change, new(Event))
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestInvalidAttribute(t *testing.T) {
	t.Parallel()
	var ev Event
	for _, c := range [][2]string{{"ce_tenant_id", "ce_tenant_id"}, {"ce_tenant2", ""}, {"ce_", "ce_"}, {"cell_id", ""}, {"ce_Tenant", "ce_Tenant"}} {
		rel, change := setup(seedRow(column{"headers", oidJSONB, `{"subject": "s", "` + c[0] + `": "x"}`})...)
		table := Table{Table: "outbox", CloudEvents: true, Values: []HeaderValue{{"ce_subject", "<header:subject>"}}}
		must.OK(t, plan(t, table, rel).Event(change, &ev))
		if ev.InvalidAttribute != c[1] || string(ev.header(c[0])) != "x" || string(ev.header("ce_subject")) != "s" {
			t.Errorf("%s: invalid attribute %q, headers %s", c[0], ev.InvalidAttribute, ev.Headers)
		}
	}
}
