package poll_test

import (
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/testkit"
)

// TestO4CommitDuringBacklog commits a transaction that has one row before the page that is being read, and one after it.
func TestO4CommitDuringBacklog(t *testing.T) {
	inBothWays(t, func(t *testing.T, db *pgx.Conn, opt poll.Options, _ string) {
		r := read(open(t, opt))
		late := testkit.Connect(t, opt.Config.ConnString())
		testkit.ExecOn(t, late, "begin")
		testkit.ExecOn(t, late, insertSQL, "late", 1)
		testkit.ExecOn(t, db, insertManySQL, 1, 4100)
		testkit.ExecOn(t, late, insertSQL, "late", 2)
		testkit.ExecOn(t, db, insertManySQL, 4101, 4200)
		r.publish(t, 1, 2100)
		testkit.ExecOn(t, late, "commit")
		versions := map[string][]string{}
		for range 2102 {
			e := r.await(t)
			versions[e.aggregate] = append(versions[e.aggregate], e.version)
		}
		if got := versions["late"]; !slices.Equal(got, []string{"1", "2"}) {
			t.Errorf("the late transaction's versions are %v", got)
		}
		if got := slices.Compact(versions["a"]); len(got) != 2100 || !slices.IsSorted(got) {
			t.Errorf("the other %d versions are incomplete or out of order", len(got))
		}
	})
}

// TestO4NumbersReusedDuringBacklog gives the numbers of listed rows to new ones, which must not overtake their predecessors.
func TestO4NumbersReusedDuringBacklog(t *testing.T) {
	t.Parallel()
	db, opt := marked(t)
	testkit.ExecOn(t, db, insertManySQL, 1, 4100)
	r := read(open(t, opt))
	r.publish(t, 1, 4000)
	testkit.ExecOn(t, db, "truncate outbox_events restart identity")
	testkit.ExecOn(t, db, insertManySQL, 5001, 9100)
	r.publish(t, 5001, 9100)
}
