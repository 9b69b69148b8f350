package checkpoint_test

import (
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestSaveReadsOnlyChangedOffsets checks that the cost of a save does not depend on the number of stored partitions.
func TestSaveReadsOnlyChangedOffsets(t *testing.T) {
	t.Parallel()
	const partitions, saves = 500, 20
	dsn := withTables(t)
	s := newStore(t, dsn, "orders")
	claim(t, s, "relay")
	all := at(0x100, 0, 1)
	for number := range int32(partitions) {
		all.Offsets[checkpoint.Partition{Topic: "t", Number: number}] = 1
	}
	must.OK(t, s.Save(t.Context(), all, false))
	for i := range saves {
		must.OK(t, s.Save(t.Context(), at(0x200+i, 0, 2+i), false))
	}
	s.Close(t.Context()) // the server then reports the session's statistics

	const countsSQL = `select n_tup_upd, seq_tup_read + idx_tup_fetch from pg_stat_user_tables where relname = 'checkpoint_offset'`
	conn := testkit.Connect(t, dsn)
	var updated, read int
	testkit.Await(t, "the statistics", func() bool {
		must.OK(t, conn.QueryRow(t.Context(), countsSQL).Scan(&updated, &read))
		return updated >= partitions+saves // the first save shifts all offsets
	})
	if read > updated+saves {
		t.Errorf("the saves have read %d rows to update %d", read, updated)
	}
}
