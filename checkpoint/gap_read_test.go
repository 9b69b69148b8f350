package checkpoint_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestGapClassifiesItsTables checks the lists that a gap derives from its table entries and the catalog.
func TestGapClassifiesItsTables(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	testkit.Exec(t, dsn, `create table "1 a" (event int)`, "create table b (other int)")
	var tables []string
	must.OK(t, testkit.Connect(t, dsn).QueryRow(t.Context(),
		`select array['"1 a"'::regclass::oid || ' public."1 a"', 'b'::regclass::oid || ' public.b', '0 public."0 c"', '00 public.d']`).Scan(&tables))
	s := newStore(t, dsn, "orders")
	must.OK(t, s.NoteGap(t.Context(), checkpoint.Gap{From: 0x100, Reason: checkpoint.SlotMissing, Tables: tables}))
	testkit.Exec(t, dsn, "drop table b", "create table b (another int)", "create table namesake (event int)")

	g := gaps(t, s)[0]
	got := map[string][]string{"tables": g.Tables, "replaced": g.Replaced, "dropped": g.Dropped, "younger": g.Younger, "others": g.Others}
	want := map[string][]string{
		"tables": {`public."1 a"`, "public.b", "public.d"}, "replaced": {`public."0 c"`},
		"dropped": {"public.b"}, "younger": {"public.b"}, "others": {"public.namesake"},
	}
	if diff := cmp.Diff(want, got); diff != "" || !g.Copied {
		t.Errorf("copied is %t; the lists (-want +got):\n%s", g.Copied, diff)
	}
}
