package rowchange

import (
	"testing"
	"time"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

func TestAddRowTime(t *testing.T) {
	t.Parallel()
	const timestamptz, timestamp, date, text, domain = 1184, 1114, 1082, 25, 20000
	for _, c := range []struct {
		name        string
		column      catalog.Column
		zone, value string
		want        string
	}{
		{"older than a day", catalog.Column{TypeOID: timestamptz}, "Asia/Tokyo", "2026-07-09 13:59:59.5+02", "2026-07-09T11:59:59.5Z"},
		{"younger than a day", catalog.Column{TypeOID: timestamptz}, "", "2026-07-09 12:00:01+00", ""},
		{"a domain", catalog.Column{TypeOID: domain, BaseOID: timestamptz}, "", "2026-07-01 00:00:00+00", "2026-07-01T00:00:00Z"},
		{"a configured zone", catalog.Column{TypeOID: timestamp}, "Europe/Berlin", "2026-07-01 12:00:00", "2026-07-01T10:00:00Z"},
		{"an unknown zone", catalog.Column{TypeOID: timestamp}, "", "2026-07-01 15:00:00", "2026-07-01T01:00:00Z"},
		{"a date", catalog.Column{TypeOID: date}, "UTC", "2026-07-01", "2026-07-01T00:00:00Z"},
		{"infinite", catalog.Column{TypeOID: timestamp}, "", "-infinity", ""},
		{"null", catalog.Column{TypeOID: timestamptz}, "", "", ""},
		{"no time type", catalog.Column{TypeOID: text}, "", "2026-07-01 00:00:00+00", ""},
	} {
		change := &decoder.Change{
			New:         []decoder.Value{{Data: []byte(c.value)}},
			Transaction: &decoder.Transaction{CommitTime: time.Date(2026, 7, 10, 12, 0, 0, 0, time.UTC)},
		}
		table := &catalog.Definition{Columns: []catalog.Column{c.column}, TimeZone: c.zone}
		var rec sink.Record
		NewDater(table, tablescan.TimeColumn{Index: -1}, nil).AddRowTime(change, &rec)
		if len(rec.Headers) > 0 {
			t.Errorf("%s: got %q without a time column", c.name, rec.Headers)
		}
		before := sink.Digest(&rec)
		NewDater(table, tablescan.TimeColumn{}, nil).AddRowTime(change, &rec)
		NewDater(table, tablescan.TimeColumn{}, nil).AddRowTime(change, &rec)
		if got := codec.HeaderValue(rec.Headers, codec.RowTimeHeader); string(got) != c.want || len(rec.Headers) > 1 {
			t.Errorf("%s: got %q, want %q", c.name, rec.Headers, c.want)
		}
		if sink.Digest(&rec) != before {
			t.Errorf("%s: the header has changed the record's digest", c.name)
		}
	}
}
