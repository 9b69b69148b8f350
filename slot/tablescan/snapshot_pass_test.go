package tablescan

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/internal/slottest"
)

// attempt reads up to limit rows of the tables a and b from a bookmark. It returns their ids, each with a star if it
// overlaps, and the next bookmark.
func attempt(t *testing.T, dsn, bookmark, oldest string, limit int) (ids, next string) {
	t.Helper()
	var s *Snapshot
	testkit.Await(t, "the end of the last attempt's session", func() bool {
		var err error
		if s, err = snapshotOf(t, dsn, func(o *SnapshotOptions) { o.Existing, o.LongRow = true, 1000 }, "a", "b"); !errors.Is(err, catalog.ErrInUse) {
			must.OK(t, err)
		}
		return err == nil
	})
	defer s.Close(t.Context())
	p, err := s.NewPass(t.Context(), s.opt.Tables, bookmark, oldest)
	must.OK(t, err)
	var read []string
	errStop := errors.New("stop")
	for _, def := range s.opt.Tables {
		err := p.Rows(t.Context(), def, func(row [][]byte, _ *Long) error {
			if len(read) == limit {
				return errStop
			}
			id := string(row[0])
			if p.Overlaps() {
				id += "*"
			}
			read = append(read, id)
			return nil
		})
		if errors.Is(err, errStop) {
			break
		}
		must.OK(t, err)
	}
	return strings.Join(read, " "), p.Bookmark()
}

// TestPassResumes interrupts a Pass twice, over a table with a sequence and a partitioned one with random keys.
func TestPassResumes(t *testing.T) {
	t.Parallel()
	slottest.OnServers(t, nil, func(t *testing.T, srv *pgserver.Server) {
		dsn := srv.DSN("postgres")
		conn := slottest.Connect(t, dsn)
		slottest.Exec(t, conn, "select pg_create_logical_replication_slot('s', 'pgoutput')")
		const rest, all = "a3 a4 b1 b2 b3*", "a1 a2 a3 a4 b1 b2 b3*"
		for _, c := range []struct{ name, change, want string }{
			{"newer rows", "insert into a values ('new'); insert into b values ('new')", rest},
			{"a row commits late with an early number", "begin; savepoint s; insert into a (id, seq) values ('late', 4); commit", rest},
			{"read rows change", "delete from a where id = 'a1'; update a set note = 'x' where id = 'a2'", rest},
			{"frozen rows", "vacuum freeze a, b", rest},
			{"an unread row is updated", "update a set note = 'x' where id = 'a4'", "a1 a2 a3 a4* b1 b2 b3*"},
			{"an unread row is deleted", "delete from b where id = 'b1'", "a1 a2 a3 a4 b2 b3*"},
			{"a table is rewritten", "vacuum full a", all},
		} {
			slottest.Exec(t, conn, "drop table if exists a, b", "create table a (id text, note text, seq bigserial)",
				"create table b (id text, key uuid default gen_random_uuid()) partition by hash (key)",
				"create table b0 partition of b for values with (modulus 2, remainder 0)",
				"create table b1 partition of b for values with (modulus 2, remainder 1)",
				"insert into a values ('a1', ''), ('a2', ''), ('a3', repeat('long', 1000))", "select nextval('a_seq_seq')", "insert into a values ('a4')",
				"insert into b values ('b1')", "insert into b values ('b2')")
			oldest := slottest.Value[string](t, conn, "select pg_current_xact_id()::text")
			slottest.Exec(t, conn, "insert into b values ('b3')")
			_, bookmark := attempt(t, dsn, "", oldest, 2)
			slottest.Exec(t, conn, c.change)
			second, bookmark := attempt(t, dsn, bookmark, oldest, 3)
			third, _ := attempt(t, dsn, bookmark, oldest, 99)
			if got := second + " " + third; got != c.want {
				t.Errorf("%s: read %s, want %s", c.name, got, c.want)
			}
		}
		if got, _ := attempt(t, dsn, "", "", 1); got != "a1*" {
			t.Errorf("by the slot's own horizon, a newer row is %s", got)
		}
	})
}

// TestVisibleIn checks a row whose transaction was running when a newer one had committed.
func TestVisibleIn(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	conn, slow := slottest.Connect(t, dsn), slottest.Connect(t, dsn)
	slottest.Exec(t, conn, "create table out (id text)", "insert into out values ('before')")
	slottest.Exec(t, slow, "begin", "insert into out values ('late')")
	late := slottest.Value[int64](t, slow, "select pg_current_xact_id()::text::bigint")
	slottest.Exec(t, conn, "insert into out values ('quick')")
	snapshot := slottest.Value[string](t, conn, "select pg_current_snapshot()::text")
	slottest.Exec(t, slow, "commit", "insert into out values ('after')")
	for snapshot, want := range map[string]string{snapshot: "before quick", fmt.Sprintf("%d:%d:", late, late-5): "before"} {
		if got := slottest.Value[string](t, conn, "select string_agg(id, ' ' order by id) from out where "+visibleIn(snapshot)); got != want {
			t.Errorf("%s shows %s, want %s", snapshot, got, want)
		}
	}
}
