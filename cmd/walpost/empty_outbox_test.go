package main

import (
	"strings"
	"testing"
)

// TestEmptyOutboxIsNoQuestion checks that init and takeover ask about older rows only if the snapshot may have one.
func TestEmptyOutboxIsNoQuestion(t *testing.T) {
	t.Parallel()
	r := newPlanRig(t)
	r.slot("orders", "create publication orders for table outbox")
	r.exec("create role reader login replication", "grant select on outbox to reader")
	initial := []string{"snapshot.mode", "initial"}
	asks := func(more ...string) bool {
		return execute(t, nil, r.connector("orders", append(more, initial...)...)...).code == 4
	}
	initAsks := func() bool {
		plan := r.connector("orders", initial...)
		got := execute(t, nil, "init", "--debezium", plan[2], "--worker", plan[5])
		if got.code != 0 {
			t.Fatalf("init: %+v", got)
		}
		return strings.Contains(got.stdout+got.stderr, "--snapshot none")
	}
	if !asks() || !initAsks() {
		t.Error("no question about an outbox with a row")
	}
	r.exec("alter table outbox enable row level security")
	if !asks("database.user", "reader") {
		t.Error("no question about a hidden row")
	}
	r.exec("alter table outbox disable row level security", "delete from outbox")
	if asks() || asks("database.user", "reader") || initAsks() {
		t.Error("a question about an empty outbox")
	}
}
