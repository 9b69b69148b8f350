package checkpoint_test

import (
	"fmt"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestI9CountOfADroppedTable checks that the deletions of a dropped table never offset those of another.
func TestI9CountOfADroppedTable(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]string{
		"with its tables":            "counted_tables = counted_tables",
		"without the list of tables": "counted_tables = null",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dsn := withTables(t)
			conn, s := testkit.Connect(t, dsn), newStore(t, dsn, "orders")
			claim(t, s, "first")
			awaitCount := func(rows int64) (d checkpoint.Deletions) {
				testkit.Await(t, fmt.Sprint("a count of ", rows), func() bool {
					var err error
					d, err = s.Deleted(t.Context(), nil)
					must.OK(t, err)
					return d.Rows == rows
				})
				return d
			}
			addTable := func(name string) {
				testkit.Exec(t, dsn, "create table "+name+" as select generate_series(1, 6)", "delete from "+name,
					fmt.Sprintf("update walpost.checkpoint set tables = tables || ('%s'::regclass::oid || ' public.%[1]s'), written_by = pg_current_xact_id()", name))
			}
			wantCheckpointCurrent := func(want bool) {
				t.Helper()
				gone, err := checkpoint.DeletedSinceCheckpoint(t.Context(), conn, "orders")
				if err != nil || (gone == "") != want {
					t.Errorf("deleted since the checkpoint: %q, %v", gone, err)
				}
			}
			addTable("dropped")
			must.OK(t, s.KeepDeleted(t.Context(), awaitCount(6)))
			testkit.Exec(t, dsn, "update walpost.checkpoint set written_by = pg_current_xact_id(), "+edit)
			must.OK(t, s.NoteGap(t.Context(), checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.SlotMissing}))
			gap := gaps(t, s)[0]

			addTable("added")
			if rows, known := gap.DeletedSince(awaitCount(12)); !known || rows != 6 {
				t.Errorf("after adding a table: %d rows, known %t; want 6", rows, known)
			}

			testkit.Exec(t, dsn, "drop table dropped", "vacuum added") // PostgreSQL 14 removes statistics in a vacuum
			now := awaitCount(6)
			if rows, known := gap.DeletedSince(now); known {
				t.Errorf("after dropping a table: %d rows, want an unknown number", rows)
			}
			wantCheckpointCurrent(false)

			must.OK(t, s.KeepDeleted(t.Context(), now))
			wantCheckpointCurrent(true)
		})
	}
}

// TestI9DeletionsOutsideTheDefaultPartition distinguishes rows that were moved out of the default partition from those
// that the application deletes.
func TestI9DeletionsOutsideTheDefaultPartition(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s := newStore(t, dsn, "orders")
	claim(t, s, "first")
	testkit.Exec(t, dsn, "create table box (n int) partition by list (n)", "create table rest partition of box default",
		"create table two partition of box for values in (2)", "insert into box values (1), (2)",
		"update walpost.checkpoint set tables = tables || ('box'::regclass::oid || ' public.box'), written_by = pg_current_xact_id()")
	for i, partition := range []string{"rest", "two"} {
		testkit.Exec(t, dsn, "delete from "+partition)
		var d checkpoint.Deletions
		testkit.Await(t, "the count of "+partition, func() bool {
			var err error
			d, err = s.Deleted(t.Context(), nil)
			must.OK(t, err)
			return d.Rows == int64(i+1)
		})
		if d.OutsideDefault != (partition == "two") {
			t.Errorf("after a deletion from %s: OutsideDefault is %t", partition, d.OutsideDefault)
		}
	}
}
