package main

import (
	"strings"
	"testing"
)

// TestOfflineOfARenamedSlot: another slot took the place of this one, and has published what was committed since. No
// command starts a relay that publishes it again, and none names such a command.
func TestOfflineOfARenamedSlot(t *testing.T) {
	t.Parallel()
	r := newPlanRig(t)
	run := func(code int, want string, args ...string) {
		t.Helper()
		got := execute(t, []string{"WALPOST_DSN=" + r.cfg.ConnString(), "WALPOST_ADMIN_LISTEN=off"}, args...)
		if got.code != code || !strings.Contains(got.stderr, want) || strings.Contains(got.stderr, "--offline") {
			t.Errorf("%s: exit %d, want %d with %q:\n%s", args, got.code, code, want, got.stderr)
		}
	}
	run(0, "", "init", "--slot=old", "--create-table")
	run(0, "", "init", "--slot=new")
	r.exec("delete from walpost.checkpoint", "delete from walpost.gap",
		`insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, tables)
		select s, '7000', 1, l::pg_lsn, 'k', array['public.outbox_events'::regclass::oid || ' public.outbox_events'] from (values ('old', '0/1'), ('new', 'F/0')) v (s, l)`,
		`insert into walpost.gap (slot, from_lsn, to_lsn, reason, description, closed_at, closed_as)
		values ('new', '0/1', '0/2', 'slot_missing', '', now(), 'proven')`,
		`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, is_row, headers, record_time)
		values ('old', 'refused', '0/10', 0, gen_random_uuid(), 'MESSAGE_TOO_LARGE', null, 'a', 'public.outbox_events', 'order', 0, false, '[]', now())`)
	run(4, `slot "new" replaced slot "old"`, "quarantine", "retry", "--all", "--offline", "--slot=old")
	run(4, `slot "new" replaced slot "old"`, "drain", "--slot=old")
	run(4, `transfer them to slot "new"`, "slot", "drop", "--slot=old", "--reason=renamed")
}
