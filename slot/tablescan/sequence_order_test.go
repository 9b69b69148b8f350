package tablescan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// TestCleanupKeepsTheOrder deletes the rows of overlapping transactions, oldest first, and reads the rest each time.
func TestCleanupKeepsTheOrder(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, testkit.Majors(t)[0]).NewDB(t)
	conn := slottest.Connect(t, dsn)
	slottest.Exec(t, conn, "create table out (id int, seq bigserial, at timestamptz default now(), pad text) with (autovacuum_enabled = off)")
	want := writeOverlapping(t, dsn, rand.New(rand.NewPCG(1, 1)))
	def, err := catalog.FindTable(t.Context(), conn, catalog.Table{Schema: "public", Name: "out"})
	must.OK(t, err)
	for len(want) > 1 {
		deleted := slottest.Value[string](t, conn, "delete from out where id = (select id from out order by at limit 1) returning id::text")
		want = slices.DeleteFunc(want, func(id string) bool { return id == deleted })

		snapshot, err := PreviewSnapshot(t.Context(), SnapshotOptions{Config: conn.Config(), Tables: []*catalog.Definition{def}})
		must.OK(t, err)
		got := snapshot.rows(t, 0)
		snapshot.Close(t.Context())
		if !slices.Equal(got, want) {
			t.Errorf("snapshot after deleting %s: got %v, want %v", deleted, got, want)
		}

		cursor, err := OpenCursor(t.Context(), conn, def, Selection{})
		must.OK(t, err)
		got = cursor.ids(t, len(want)+1)
		if !slices.Equal(got, want) {
			t.Errorf("replay after deleting %s: got %v, want %v", deleted, got, want)
		}
	}
}

// writeOverlapping returns the ids of new rows in commit order. Each transaction gets its id and its time long before
// it inserts, as when it waits for an aggregate's lock. A quarter of them roll back, and leave holes in the sequence.
func writeOverlapping(t *testing.T, dsn string, random *rand.Rand) (committed []string) {
	t.Helper()
	const begin = "begin; select pg_current_xact_id()"
	writers := make([]*pgx.Conn, 4)
	for i := range writers {
		writers[i] = slottest.Connect(t, dsn)
		slottest.Exec(t, writers[i], begin)
	}
	for id := range 50 {
		writer := writers[random.IntN(len(writers))]
		if random.IntN(4) == 0 {
			slottest.Exec(t, writer, fmt.Sprintf("insert into out select generate_series(0, %d)", random.IntN(200)), "rollback", begin)
			continue
		}
		slottest.Exec(t, writer, fmt.Sprintf("insert into out (id, pad) values (%d, repeat('x', %d))", id, random.IntN(1900)), "commit", begin)
		committed = append(committed, strconv.Itoa(id))
	}
	return committed
}

// TestResumeInAnotherOrder interrupts reads in transaction order, and resumes them in the order of the sequence.
// No row may be skipped: a snapshot continues only if the same rows remain, and a replay starts over.
func TestResumeInAnotherOrder(t *testing.T) {
	t.Parallel()
	dsn := slottest.StartServer(t, testkit.Majors(t)[0], nil).DSN("postgres")
	conn := slottest.Connect(t, dsn)
	slottest.Exec(t, conn, "select pg_create_logical_replication_slot('s', 'pgoutput')",
		"create table a (id text, seq serial)", "create table b (id text)")
	for _, n := range []int{2, 1, 4, 3} {
		slottest.Exec(t, conn, fmt.Sprintf("insert into a values (%d, %[1]d)", n))
	}
	oldest := slottest.Value[string](t, conn, "select pg_current_xact_id()::text")
	for _, test := range []struct{ read, rest string }{{"2", "1 2 3 4"}, {"2 1", "3 4"}} {
		count := len(strings.Fields(test.read))
		slottest.Exec(t, conn, "select setval('a_seq_seq', 1)") // a sequence below its rows is not trusted
		read, bookmark := attempt(t, dsn, "", oldest, count)
		interrupted, err := cursorOf(t, conn, "a", Selection{})
		must.OK(t, err)
		interrupted.ids(t, count)

		slottest.Exec(t, conn, "select setval('a_seq_seq', 4)")
		rest, _ := attempt(t, dsn, bookmark, oldest, 9)
		if read != test.read || rest != test.rest {
			t.Errorf("snapshot: got %q and %q, want %+v", read, rest, test)
		}
		resumed, err := cursorOf(t, conn, "a", Selection{})
		must.OK(t, err)
		_, found, err := resumed.Seek(t.Context(), interrupted.Place())
		must.OK(t, err)
		rest = strings.Join(resumed.ids(t, 9), " ")
		if found || rest != "1 2 3 4" {
			t.Errorf("replay after %q: found %t, then %q", test.read, found, rest)
		}
	}
}
