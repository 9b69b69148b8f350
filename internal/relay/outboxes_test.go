package relay

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/slot/catalog"
)

func TestOutboxes(t *testing.T) {
	t.Parallel()
	lookup := func(schema, name string) (int, bool) { return 0, schema == "public" && name == "out" }
	o := newOutboxes()
	o.add(20, 0, catalog.Table{Schema: "public", Name: "out"})
	o.recall([]string{"10 public.out", "11 public.before", "20 public.before", "x", "12"}, lookup)
	if _, ok := o.index[10]; !ok {
		t.Error("a table that was replaced is forgotten")
	}
	if o.gone[11] != "public.before" || len(o.gone) != 1 {
		t.Errorf("not configured any more: %v", o.gone)
	}
	want := []string{"20 public.out", "10 public.out", "11 public.before"}
	if diff := cmp.Diff(want, o.entries()); diff != "" {
		t.Errorf("the next checkpoint (-want +got):\n%s", diff)
	}
	o.add(10, 0, catalog.Table{Schema: "public", Name: "out"})
	if diff := cmp.Diff(want, o.entries()); diff != "" {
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
		if got := replacement(test.entries, test.now.Tables[0]); got != test.want {
			t.Errorf("replacement(%v, %+v) = %v", test.entries, test.now, got)
		}
	}
}

func TestI2RenamedTableCanBeReplaced(t *testing.T) {
	t.Parallel()
	table := func(oid uint32, name string) catalog.PublishedTable {
		return catalog.PublishedTable{OID: oid, Table: catalog.Table{Schema: "public", Name: name}}
	}
	o := newOutboxes()
	o.add(1, 0, table(1, "a").Table)
	o.add(2, 1, table(2, "b").Table)
	o.followRenames(&catalog.Published{Tables: []catalog.PublishedTable{table(1, "a2"), table(2, "b_old"), table(3, "b")}})
	for _, successor := range []catalog.PublishedTable{table(4, "a2"), table(3, "b")} {
		if !replacement(o.entries(), successor) {
			t.Errorf("%s replaces none of %v", successor.Table, o.entries())
		}
	}
}
