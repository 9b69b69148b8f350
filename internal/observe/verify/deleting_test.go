package verify_test

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/uuid"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/observe/verify"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

// TestApplicationDeletesRows: records of deleted rows are no findings, and hide none.
func TestApplicationDeletesRows(t *testing.T) {
	t.Parallel()
	opt, other := outbox(t)
	opt.Topics = func(string) bool { return true }
	tables, named := []catalog.Table{opt.Tables[0].Table}, []string{"public.outbox_events"}
	one, two := record(uuid.NewString(), "a", "{}"), record(uuid.NewString(), "a", "{}")
	type counts = map[verify.Kind]int64
	check := func(name string, records []sink.Record, deleting []string, rowless int64, want counts) {
		t.Helper()
		opt.Kafka = holding{records: records}
		got := compare(t, opt)
		if !cmp.Equal(got.Deleting, deleting) || got.Rowless != rowless || len(got.Counts) != len(want) || len(got.Findings) != len(want) || want != nil && !cmp.Equal(got.Counts, want) {
			t.Errorf("%s: %+v", name, got)
		}
	}
	const insert = `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select gen_random_uuid(), 'order', 'a', 'Created', '{}', now() from generate_series(1, `
	check("no row was ever deleted", []sink.Record{one}, nil, 0, counts{verify.Unknown: 1})

	testkit.Exec(t, other.Config().ConnString(), insert+`2); delete from outbox_events`) // a session reports its statistics when it ends
	testkit.Await(t, "the statistics", func() bool {
		got, err := verify.DeletingTables(t.Context(), other, opt.Slot, tables)
		must.OK(t, err)
		return cmp.Equal(got, named)
	})
	check("deleted", []sink.Record{one, two}, named, 2, nil)
	check("no records", nil, named, 0, nil)
	check("doubled", []sink.Record{one, two, two}, named, 2, counts{verify.Doubled: 1})

	testkit.ExecOn(t, other, `alter table outbox_events alter created_at drop default, alter created_at drop not null`)
	opt.From = time.Now().Add(-time.Hour)
	check("a window without a time column", []sink.Record{one}, named, 1, nil)
	opt.From, opt.Whole = time.Time{}, true
	testkit.ExecOn(t, other, insert+`1)`)
	check("a row that stays", []sink.Record{one, two}, named, 2, counts{verify.Missing: 1})

	must.OK(t, checkpoint.SaveCleaned(t.Context(), other, named[0], []*checkpoint.Cleaned{{Events: 2, Counted: 2}}))
	if got, err := verify.DeletingTables(t.Context(), other, opt.Slot, tables); err != nil || got != nil {
		t.Errorf("walpost's cleanup has deleted them: %v, %v", got, err)
	}
}
