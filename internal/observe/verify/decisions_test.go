package verify_test

import (
	"context"
	"testing"

	"github.com/walpost/walpost/internal/observe/verify"
	"github.com/walpost/walpost/internal/testkit"
)

// TestI9DiscardedAndWrittenAgain: a discard explains the event that was discarded, and not a corrected one with its id.
func TestI9DiscardedAndWrittenAgain(t *testing.T) {
	t.Parallel()
	opt, other := outbox(t)
	testkit.ExecOn(t, other, `insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at)
		select gen_random_uuid(), 'order', n::text, 1, 'E', to_jsonb(n), now() from generate_series(1, 2) n`)
	testkit.ExecOn(t, other, `insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, value, is_row, headers, record_time, resolved_by)
		select $1, 'discarded', '0/0', seq, gen_random_uuid(), '', null, event_id, 'public.outbox_events', 'order', 0, '1', false, '[]', now(), 'ada' from outbox_events`, opt.Slot)
	opt.InTables = func(_ context.Context, ids []string) (map[string]bool, error) {
		return map[string]bool{ids[0]: true, ids[len(ids)-1]: true}, nil
	}
	report := compare(t, opt)
	if len(report.Findings) != 1 || report.Findings[0].Kind != verify.Missing || report.Findings[0].Key != "2" {
		t.Errorf("findings: %+v; want the corrected event as missing", report.Findings)
	}
	if len(report.Settled) != 1 || report.Settled[0] != (verify.Settled{What: "discarded", By: "ada", Events: 1}) {
		t.Errorf("settled: %+v; want one discarded event", report.Settled)
	}
}
