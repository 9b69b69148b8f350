package catalog

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestI9ReplacedBehindAnotherChange: two tables had other names for a while, and the publication was altered, too, or
// made anew. That names one difference, and still tells of both tables.
func TestI9ReplacedBehindAnotherChange(t *testing.T) {
	t.Parallel()
	a, b := Table{"public", "a"}, Table{"public", "b"}
	published := func(publication uint32, version, named string) *Published {
		return &Published{
			Publication: Publication{Name: "p", OID: publication, Insert: true, Version: version},
			Tables: []PublishedTable{
				{Table: a, OID: 11, Membership: publication + 1, Version: "1", Named: named},
				{Table: b, OID: 12, Membership: publication + 2, Version: "1", Named: named},
			},
		}
	}
	before := published(1, "1", "100")
	for name, tc := range map[string]struct {
		now  *Published
		text string
		want []Table
	}{
		"altered":    {published(1, "2", "101"), `publication "p" was altered, and may not have published all inserts in between`, []Table{a, b}},
		"recreated":  {published(7, "1", "101"), `publication "p" was dropped and recreated`, []Table{a, b}},
		"names only": {published(1, "1", "101"), "table public.a had another name for a while", []Table{a, b}},
		"no names":   {published(1, "2", "100"), `publication "p" was altered, and may not have published all inserts in between`, nil},
	} {
		err := before.Changed(tc.now)
		if tc.want != nil {
			tc.text += ": rows that were written to another table while that had the name public.a or public.b are not published"
		}
		if err == nil || err.Error() != tc.text {
			t.Errorf("%s:\ngot  %v\nwant %s", name, err, tc.text)
		}
		if diff := cmp.Diff(tc.want, Replaced(err)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
	if err := before.Changed(published(1, "1", "100")); err != nil {
		t.Error(err)
	}
}

// TestI9AddedWhileARelayRan: a table was published from its first row on. A relay that did not have it in its
// configuration has passed those rows over. Without a relay they all wait.
func TestI9AddedWhileARelayRan(t *testing.T) {
	t.Parallel()
	looked := &Looked{NextXID: "4294967301"} // 5, when ids have begun again
	before := &Published{Publication: Publication{Name: "p"}, Tables: []PublishedTable{{Table: Table{"public", "a"}, OID: 11}}}
	for name, tc := range map[string]struct {
		good  *Looked
		made  uint32
		noted bool
		gap   bool
	}{
		"made before the last look":            {looked, 4, false, true},
		"made before ids began again":          {looked, 1<<32 - 9, false, true},
		"its rows were not passed over":        {looked, 4, true, false},
		"made since":                           {looked, 5, false, false},
		"the mark has no transaction id":       {&Looked{}, 4, false, false},
		"no relay has looked since it was set": {nil, 4, false, false},
	} {
		now := &Published{Publication: before.Publication, Tables: []PublishedTable{{Table: Table{"public", "b"}, OID: 12, Always: true, Made: tc.made}}}
		added := now.AddedSince(before.MarkAt(tc.good), func(PublishedTable) bool { return tc.noted })
		if (len(added) > 0) != tc.gap {
			t.Errorf("%s: %v", name, added)
		}
	}
}
