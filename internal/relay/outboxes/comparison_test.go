package outboxes

import (
	"fmt"
	"slices"
	"testing"

	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// TestI9GapsOfSingleTables changes table b beside table a. The previous check saw transaction 500.
func TestI9GapsOfSingleTables(t *testing.T) {
	t.Parallel()
	table := func(oid uint32, name string, created uint32) catalog.PublishedTable {
		p := catalog.PublishedTable{Table: catalog.Table{Schema: "public", Name: name}, OID: oid, Membership: oid + 1}
		p.Made = created
		p.Version = fmt.Sprint(created)
		p.Named = name
		return p
	}
	flowing := func(more ...catalog.PublishedTable) *catalog.Published {
		return &catalog.Published{Tables: append(more, table(10, "a", 100))}
	}
	waiting := func(oid uint32, name string, last *catalog.Looked) *catalog.Published {
		p := flowing()
		p.Waiting = []catalog.WaitingTable{{Table: catalog.Table{Schema: "public", Name: name}, OID: oid, LastPublished: last}}
		return p
	}
	b, putBack := table(20, "b", 100), table(20, "b", 100)
	putBack.Membership++
	doubtB := stored.Table{Name: "public.b", Replaced: true}.String()
	away, stalled := flowing(), flowing(b)
	away.Retired = []uint32{b.Membership}
	stalled.Unpublished = []catalog.Unpublished{{Table: catalog.Table{Schema: "public", Name: "c"}, OID: 30}}
	for name, c := range map[string]struct {
		before, now *catalog.Published
		want        []string
	}{
		"dropped":                     {flowing(b), flowing(), nil},
		"renamed":                     {flowing(b), flowing(table(20, "c", 100)), nil},
		"renamed back":                {away, flowing(b), nil},
		"put back while renamed":      {away, flowing(putBack), []string{"[20 public.b] ask"}},
		"reported while none flowed":  {stalled, flowing(b), []string{"[30 public.c] ask"}},
		"reset, and reported":         {flowing(b), waiting(30, "b", nil), nil},
		"reported, and renamed":       {waiting(30, "b", nil), waiting(30, "c", nil), nil},
		"reported, and then excluded": {waiting(30, "excluded", nil), flowing(), nil},
		"reset":                       {flowing(b), flowing(table(30, "b", 600)), []string{"[30 public.b " + doubtB + "] all"}},
		"reset, and published later":  {waiting(30, "b", nil), flowing(table(30, "b", 600)), []string{"[30 public.b " + doubtB + "] all"}},
		"put back":                    {flowing(b), flowing(putBack), []string{"[20 public.b] since 500"}},
		"put back days later":         {waiting(20, "b", &catalog.Looked{OldestXID: "300"}), flowing(putBack), []string{"[20 public.b] since 300"}},
		"reported, and renamed away":  {waiting(30, "b", nil), flowing(), []string{"[30 public.b] ask"}},
		"reported, and reset":         {waiting(30, "b", nil), flowing(table(40, "b", 600)), []string{"[30 public.b] ask", "[40 public.b] all"}},
		"two sign-ups":                {flowing(), flowing(table(30, "b", 600), table(40, "c", 600)), []string{"[30 public.b] all", "[40 public.c] all"}},
		"a wider pattern":             {flowing(), flowing(table(30, "b", 100), table(40, "c", 100)), []string{"[30 public.b 40 public.c] ask"}},
	} {
		check := Comparison{
			Before: c.before, Now: c.now, Last: catalog.Looked{OldestXID: "500"}, CompleteBefore: "500", Server: &slot.Info{NextXID: "700"},
			Selects: func(t catalog.Table) bool { return t.Name != "excluded" }, Streamed: []string{"10 public.a", "20 public.b"},
		}
		var got []string
		for _, gap := range check.Gaps() {
			rows := "ask"
			if gap.NewTables {
				rows = "all"
			} else if gap.PublishedBefore != "" {
				rows = "since " + gap.PublishedBefore
			}
			got = append(got, fmt.Sprint(gap.Tables, " ", rows))
		}
		if !slices.Equal(got, c.want) || check.Isolates() == (c.before == stalled) {
			t.Errorf("%s: gaps %q, want %q; isolated: %t", name, got, c.want, check.Isolates())
		}
	}
}

func TestIsSince(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		made        uint32
		since, next string
		want        bool
	}{
		{100, "100", "200", true},
		{205, "100", "200", true},
		{99, "100", "200", false},
		{5, "4294967290", "4294967310", true},
		{1_000_000_000, "4294967290", "4294967310", false}, // older than 2^31 transactions
		{150, "", "200", false},
		{150, "100", "50", false}, // a restored server
	} {
		if got := isSince(c.made, c.since, &slot.Info{NextXID: c.next}); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
