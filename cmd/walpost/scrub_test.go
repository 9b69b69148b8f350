package main

import (
	"context"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
)

// TestOutputMasksErrorsAndKeepsData: a broker's text is masked, also in a row that is already stored. An event's own data is not.
func TestOutputMasksErrorsAndKeepsData(t *testing.T) {
	t.Parallel()
	r, env := afterInit(t)
	r.exec(`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, key, value, is_row, headers, record_time)
		values ('walpost', 'refused', '0/10', 1, gen_random_uuid(), 'POLICY_VIOLATION', jsonb_build_object('text', 'cannot accept Bearer hunter2hunter2; try token=hunter2'), '1', 'public.outbox_events', 'order', 0,
		        'token=key', '{"password":"payload"}', false, '[]', now())`)
	for command, want := range map[string]string{
		"quarantine list":                           "token=key",
		"quarantine list -o json":                   "token=key",
		"quarantine show 1":                         "token=key",
		"quarantine show 1 -o json":                 "token=key",
		"quarantine show 1 --payload":               `{"password":"payload"}`,
		"quarantine export":                         "token=key",
		"peek --limit 1 --admin-listen off":         "token=key",
		"peek --limit 1 --admin-listen off -o json": "token=key",
		"status --admin-listen off":                 "Bearer ********",
		"status --admin-listen off -o json":         "Bearer ********",
	} {
		got := execute(t, env, strings.Fields(command)...)
		if all := got.stdout + got.stderr; strings.Contains(all, "hunter2") || !strings.Contains(all, want) || strings.HasSuffix(command, "json") && !json.Valid([]byte(got.stdout)) {
			t.Errorf("%s: want %s and no secret in\n%s%s", command, want, got.stdout, got.stderr)
		}
	}

	r.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at) values (gen_random_uuid(), 'user', 'token=event', 'E', '{}', now())`)
	ctx, stop := context.WithCancel(t.Context())
	var stdout testkit.Output
	done := make(chan int)
	go func() {
		done <- run(ctx, []string{"run", "--sink", "stdout", "--admin-listen", "off"}, env, nil, &stdout, io.Discard)
	}()
	defer func() { stop(); <-done }()
	testkit.Await(t, "a record", func() bool { return stdout.String() != "" })
	if !strings.Contains(stdout.String(), `"key":"token=event"`) {
		t.Errorf("--sink stdout changed the record: %s", stdout.String())
	}
}
