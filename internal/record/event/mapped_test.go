package event

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/allocs"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestForeignTables maps tables that have less than walpost's layout, or other types. Each case runs with plain
// types and with domains over them, and may not allocate.
func TestForeignTables(t *testing.T) {
	least := Columns{ID: "uid", Payload: "body"}
	keyed, optional, members := least, least, least
	keyed.AggregateID = "ref"
	optional.AggregateID, optional.OptionalKey = "ref", true
	members.Headers, members.Type = "meta", "what"
	row := func(more ...column) []column {
		return with([]column{{"uid", oidText, "e"}, {"body", oidText, "p"}}, more...)
	}
	meta := func(typ uint32, value string) []column {
		return row(column{"what", oidText, "Made"}, column{"meta", typ, value})
	}
	for _, c := range []struct {
		name    string
		columns Columns
		headers []HeaderColumn
		row     []column
		want    string
	}{
		{"id and payload", least, nil, row(column{"tenant_id", oidText, "7"}), `e - "p"`},
		{"usual names", least, nil, row(column{"aggregateid", oidText, "k"}, column{"event_type", oidText, "Made"}), `e "k" "p" event_type="Made"`},
		{"a layout that lost its key", least, nil, row(column{"aggregate_type", oidText, "a"}, column{"event_type", oidText, "Made"}), "no column aggregate_id"},
		{"required key", keyed, nil, row(column{"ref", oidText, nil}), "NULL, but required for an event"},
		{"optional key", optional, nil, row(column{"ref", oidText, "k"}), `e "k" "p"`},
		{"optional key is NULL", optional, nil, row(column{"ref", oidText, nil}), `e - "p"`},
		{"optional key is empty", optional, nil, row(column{"ref", oidBytea, `\x`}), `e - "p"`},
		{"bytes in every role", keyed, []HeaderColumn{{Column: "raw"}, {Column: "none"}},
			row(column{"uid", oidBytea, `\x01`}, column{"ref", oidBytea, `\x6bff`}, column{"body", oidBytea, `\x00`}, column{"raw", oidBytea, `\x02`}, column{"none", oidBytea, `\x`}),
			`\x01="\x01" "k\xff" "\x00" raw="\x02" none=""`},
		{"large object", least, nil, row(column{"body", oidOID, "16401"}), "the payload is a large object"},
		{"headers in jsonb", members, nil, meta(oidJSONB, `{"a": "b", "n": [1, {}]}`), `e - "p" event_type="Made" a="b" n="[1, {}]"`},
		{"headers in text", members, nil, meta(oidVarchar, ` { "a" : 1 } `), `e - "p" event_type="Made" a="1"`},
		{"no headers", members, nil, meta(oidText, ``), `e - "p" event_type="Made"`},
		{"an empty list of headers", members, nil, meta(oidJSONB, `[]`), `e - "p" event_type="Made"`},
		{"an empty list with spaces", members, nil, meta(oidText, " [\n] "), `e - "p" event_type="Made"`},
		{"a list of headers", members, nil, meta(oidText, `[[]]`), "not a JSON object"},
		{"null headers", members, nil, meta(oidJSON, `null`), `e - "p" event_type="Made"`},
		{"repeated headers", members, nil, meta(oidJSON, `{"id": "e", "event_type": "Made"}`), `e - "p" event_type="Made"`},
		{"another id", members, nil, meta(oidJSON, `{"id": "f"}`), "the name of another header"},
		{"text after the headers", members, nil, meta(oidText, `{"a": 1} x`), "not a JSON object"},
		{"headers in a number", members, nil, meta(oidInt8, `1`), "cannot hold JSON headers"},
	} {
		for _, domains := range []bool{false, true} {
			rel, change := setup(c.row...)
			for i := range rel.Columns {
				if column := &rel.Columns[i]; domains {
					column.TypeOID, column.BaseOID = 20000+uint32(i), column.TypeOID
				}
			}
			var ev Event
			p, err := mapper(t, Table{Table: "outbox", Columns: c.columns, Headers: c.headers}).Compile(rel, 0)
			if err == nil {
				err = p.Event(change, &ev)
			}
			if err != nil {
				if !strings.Contains(err.Error(), c.want) {
					t.Errorf("%s: error is %v, want %s", c.name, err, c.want)
				}
				continue
			}
			if n := allocs.PerRun(20, func() { must.OK(t, p.Event(change, &ev)) }); n != 0 {
				t.Errorf("%s: %v allocations per event", c.name, n)
			}
			var placed Event
			p.Aggregate(change, &placed) // must leave ev intact
			if got := show(&ev); got != c.want || string(placed.AggregateID) != string(ev.AggregateID) || string(placed.ID) != string(ev.ID) {
				t.Errorf("%s: event is %s, placed as %s; want %s", c.name, got, show(&placed), c.want)
			}
		}
	}
}

func show(ev *Event) string {
	text, key := string(ev.ID), "-"
	if ev.BinaryID != nil {
		text += fmt.Sprintf("=%q", ev.BinaryID)
	}
	if ev.AggregateID != nil {
		key = fmt.Sprintf("%q", ev.AggregateID)
	}
	text += fmt.Sprintf(" %s %q", key, ev.Payload)
	for _, h := range ev.Headers {
		text += fmt.Sprintf(" %s=%q", h.Name, h.Value)
	}
	return text
}

// TestHeaderValues: the row's schema replaces the placeholder, and neither a column nor a JSON member can give another tenant.
func TestHeaderValues(t *testing.T) {
	table := Table{Table: "outbox", Values: []HeaderValue{{"tenant_id", "eu-<schema>"}}}
	rel, change := setup(seedRow(column{"tenant_id", oidText, "other"})...)
	rel.Namespace = "shop_7"
	p, ev := plan(t, table, rel), new(Event)
	if n := allocs.PerRun(20, func() { must.OK(t, p.Event(change, ev)) }); n != 0 {
		t.Errorf("%v allocations per event", n)
	}
	var tenants []string
	for _, h := range ev.Headers {
		if h.Name == "tenant_id" {
			tenants = append(tenants, string(h.Value))
		}
	}
	if got := strings.Join(tenants, " "); got != "eu-shop_7" || ev.Schema != "shop_7" {
		t.Errorf("tenant_id is %q in schema %q", got, ev.Schema)
	}
	for _, member := range []string{"tenant_id", "tenantId"} {
		table.Values[0].Name = "tenant"
		rel, change = setup(seedRow(column{"headers", oidJSONB, `{"` + member + `": "other"}`})...)
		if err := plan(t, table, rel).Event(change, ev); err == nil || !strings.Contains(err.Error(), "the name of another header") {
			t.Errorf("member %s: %v", member, err)
		}
	}
}
