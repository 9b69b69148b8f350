package verify_test

import (
	"context"
	"maps"
	"slices"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/observe/verify"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

func TestI9SnapshotConditionExcusesOnlyOlderRows(t *testing.T) {
	t.Parallel()
	opt, other := outbox(t)
	opt.SnapshotCondition = func(context.Context, *catalog.Definition) (string, error) { return "event_type = 'NEW'", nil }
	const id = "00000000-0000-0000-0000-00000000000"
	testkit.ExecOn(t, other, `alter table outbox_events alter created_at drop not null`)
	testkit.ExecOn(t, other, `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, created_at)
		select ('`+id+`' || n)::uuid, 'order', 'a', status, '{}', now(), now() + hours * interval '1 hour'
		  from (values (1, 'SENT', -1), (2, 'NEW', -1), (3, 'SENT', 1), (4, 'SENT', null)) v (n, status, hours)`)
	if got := compare(t, opt); got.Counts[verify.Unproven] != 3 || !slices.Equal(got.Replay, []string{id + "2"}) {
		t.Errorf("without a recorded start: %+v", got)
	}

	testkit.ExecOn(t, other, `insert into walpost.operator_log (run, slot, operator, command, arguments, reason, plan)
		values ('', `+pg.QuoteLiteral(opt.Slot)+`, '', 'walpost run', '{}', '', '{}')`)
	got := compare(t, opt)
	if !maps.Equal(got.Counts, map[verify.Kind]int64{verify.Missing: 2, verify.Unproven: 1}) ||
		!slices.Equal(got.Settled, []verify.Settled{{What: "excluded", Events: 1}}) || !slices.Equal(got.Replay, []string{id + "2", id + "3"}) {
		t.Errorf("after the first start: %+v", got)
	}
}

// The relay sends a row written after init even if it fails the condition, so a wrong topic template misroutes it.
func TestSnapshotConditionDoesNotExcuseWrongTopic(t *testing.T) {
	t.Parallel()
	opt, record := oneEvent(t)
	must.OK(t, (&checkpoint.Operation{Slot: opt.Slot, Command: "walpost run"}).Log(t.Context(), opt.Conn, ""))
	record.Topic = "wrong"
	opt.Kafka = holding{records: []sink.Record{record}}
	opt.SnapshotCondition = func(context.Context, *catalog.Definition) (string, error) { return "event_type = 'NEW'", nil }
	if got := compare(t, opt); got.Counts[verify.WrongTopic] != 1 || len(got.Replay) != 1 {
		t.Errorf("got %+v, want a replay of the misrouted event", got)
	}
}
