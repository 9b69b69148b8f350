package outboxes

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/slot/catalog"
)

func TestOutboxes(t *testing.T) {
	t.Parallel()
	lookup := func(schema, name string) (int, bool) { return 0, schema == "public" && name == "out" }
	o := NewKnown()
	o.Add(20, 0, catalog.Table{Schema: "public", Name: "out"})
	o.Recall([]string{"10 public.out", "11 public.before", "20 public.before", "x", "12"}, lookup)
	if _, ok := o.Index[10]; !ok {
		t.Error("a table that was replaced is forgotten")
	}
	if o.Gone[11] != "public.before" || len(o.Gone) != 1 {
		t.Errorf("not configured any more: %v", o.Gone)
	}
	want := []string{"20 public.out", "10 public.out", "11 public.before"}
	if diff := cmp.Diff(want, o.Entries()); diff != "" {
		t.Errorf("the next checkpoint (-want +got):\n%s", diff)
	}
	o.Add(10, 0, catalog.Table{Schema: "public", Name: "out"})
	if diff := cmp.Diff(want, o.Entries()); diff != "" {
		t.Errorf("again (-want +got):\n%s", diff)
	}
}

func TestReplaced(t *testing.T) {
	t.Parallel()
	now := func(oid uint32) *catalog.Published {
		return &catalog.Published{Tables: []catalog.PublishedTable{{Table: catalog.Table{Schema: "public", Name: "out"}, OID: oid}}}
	}
	for _, test := range []struct {
		entries []string
		now     *catalog.Published
		want    bool
	}{
		{[]string{"10 public.out"}, now(10), false},
		{[]string{"10 public.out", "20 public.other"}, now(10), false},
		{[]string{"10 public.out"}, now(11), true},
		{[]string{"10 public.out", "11 public.out"}, now(11), true},
		{nil, now(10), false},
	} {
		if got := IsReplacement(test.entries, test.now.Tables[0]); got != test.want {
			t.Errorf("replacement(%v, %+v) = %v", test.entries, test.now, got)
		}
	}
}

func TestI2RenamedTableCanBeReplaced(t *testing.T) {
	t.Parallel()
	table := func(oid uint32, name string) catalog.PublishedTable {
		return catalog.PublishedTable{OID: oid, Table: catalog.Table{Schema: "public", Name: name}}
	}
	o := NewKnown()
	o.Add(1, 0, table(1, "a").Table)
	o.Add(2, 1, table(2, "b").Table)
	o.FollowRenames(&catalog.Published{Tables: []catalog.PublishedTable{table(1, "a2"), table(2, "b_old"), table(3, "b")}})
	for _, successor := range []catalog.PublishedTable{table(4, "a2"), table(3, "b")} {
		if !IsReplacement(o.Entries(), successor) {
			t.Errorf("%s replaces none of %v", successor.Table, o.Entries())
		}
	}
}
