package verify_test

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestScansDoNotGrowWithTheQuarantine(t *testing.T) {
	t.Parallel()
	opt, other := outbox(t)
	testkit.ExecOn(t, other, `with added as (
		insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select gen_random_uuid(), 'order', n::text, 'Created', '{}', now() from generate_series(1, 4000) n returning *)
		insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, is_row, headers, record_time)
		select $1, 'topic', '0/1', seq, event_id, '', null, event_id, 'public.outbox_events', 'order', -1, false, '[]', now() from added`, opt.Slot)
	if report := compare(t, opt); len(report.Counts) != 0 || report.Events != 4000 {
		t.Errorf("%d events, with the findings %v", report.Events, report.Counts)
	}
	pid := opt.Conn.PgConn().PID()
	must.OK(t, opt.Conn.Close(t.Context())) // reports its statistics
	var scans int
	testkit.Await(t, "the statistics", func() bool {
		var open bool
		must.OK(t, other.QueryRow(t.Context(), `select seq_scan + idx_scan, exists (select from pg_stat_activity where pid = $1)
			from pg_stat_user_tables where relname = 'quarantine'`, pid).Scan(&scans, &open))
		return !open && scans > 0
	})
	if scans > 14 { // creating its indexes counts too
		t.Errorf("%d scans", scans)
	}
}
