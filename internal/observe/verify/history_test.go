package verify_test

import (
	"context"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/observe/verify"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
)

func TestHistoryEndLeavesOutOnlyOlderRows(t *testing.T) {
	t.Parallel()
	opt, other := outbox(t)
	opt.SnapshotCondition = func(context.Context, *catalog.Definition) (string, error) { return "", nil }
	testkit.ExecOn(t, other, `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at)
		select gen_random_uuid(), 'order', 'a', 'Placed', '{}', now(), now() + hours * interval '1 hour' from unnest(array[-2, -1, 1]) hours`)
	must.OK(t, (&checkpoint.Operation{Slot: opt.Slot, Command: "walpost run"}).Log(t.Context(), opt.Conn, ""))
	must.OK(t, checkpoint.NoteOwed(t.Context(), other, opt.Slot, ""))
	testkit.ExecOn(t, other, `update walpost.checkpoint set snapshot = 'delivered'`)
	if got := compare(t, opt); got.HistoryEnd != nil {
		t.Errorf("after a snapshot: %+v", got)
	}

	testkit.ExecOn(t, other, `update walpost.checkpoint set snapshot = 'none'`)
	got := compare(t, opt)
	if got.Counts[verify.Missing] != 3 || got.HistoryEnd == nil || time.Since(*got.HistoryEnd) < 30*time.Minute {
		t.Fatalf("without a snapshot: %+v", got)
	}
	opt.From = *got.HistoryEnd
	if got := compare(t, opt); got.Counts[verify.Missing] != 1 || got.HistoryEnd != nil {
		t.Errorf("from the history's end: %+v", got)
	}
}
