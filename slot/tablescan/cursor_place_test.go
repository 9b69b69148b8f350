package tablescan

import (
	"slices"
	"testing"

	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// TestStoredPlaceResumes pins the digests that unfinished replays have stored. They must outlast any change of the order's SQL.
func TestStoredPlaceResumes(t *testing.T) {
	t.Parallel()
	conn := slottest.Connect(t, testkit.Postgres(t, testkit.Majors(t)[0]).NewDB(t))
	slottest.Exec(t, conn, "create table plain (id text)", "insert into plain values ('a'), ('b'), ('c')",
		"create table numbered (id text, seq serial)", "insert into numbered values ('a'), ('b'), ('c')")
	for _, test := range []struct{ table, order, digest string }{
		{"plain", "", "a820a852"},
		{"plain", "id", "a3a8d9da"},
		{"numbered", "", "0dd1f79a"},
	} {
		row := slottest.Value[string](t, conn, "select concat_ws(' ', tableoid, pg_relation_filenode(tableoid), ctid, xmin) from "+test.table+" where id = 'b'")
		c, err := cursorOf(t, conn, test.table, Selection{Order: test.order})
		must.OK(t, err)
		passed, found, err := c.Seek(t.Context(), row+" "+test.digest)
		must.OK(t, err)
		if rest := c.ids(t, 10); !found || passed != 2 || !slices.Equal(rest, []string{"c"}) {
			t.Errorf("%+v: found %t after %d rows, then %v", test, found, passed, rest)
		}
	}
}

// TestStoredPlaceAfterRestartedSequence resumes a replay whose order was chosen because of rows that it does not select.
func TestStoredPlaceAfterRestartedSequence(t *testing.T) {
	t.Parallel()
	conn := slottest.Connect(t, testkit.Postgres(t, testkit.Majors(t)[0]).NewDB(t))
	slottest.Exec(t, conn, "create table out (id text, seq serial)", "insert into out values ('a'), ('b')",
		"alter sequence out_seq_seq restart", "insert into out values ('c'), ('d')")
	row := slottest.Value[string](t, conn, "select concat_ws(' ', tableoid, pg_relation_filenode(tableoid), ctid, xmin) from out where id = 'c'")
	order := stored.OrderName([]string{stored.ByTransaction, `"seq"`, stored.ByLocation})
	c, err := cursorOf(t, conn, "out", Selection{Any: []map[string]string{{"id": "c"}, {"id": "d"}}})
	must.OK(t, err)
	_, found, err := c.Seek(t.Context(), row+" "+ValueDigest([]byte(order)))
	must.OK(t, err)
	if rest := c.ids(t, 10); !found || !slices.Equal(rest, []string{"d"}) {
		t.Errorf("found %t, then %v", found, rest)
	}
}
