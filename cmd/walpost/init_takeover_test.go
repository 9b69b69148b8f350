package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestAdviceWhileDebeziumStreams checks that init and status name no command that publishes beside Debezium, and that status
// warns of a connector that drops its slot.
func TestAdviceWhileDebeziumStreams(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	r := newPlanRig(t)
	r.slot("held", "create publication held for table outbox")
	stop := r.hold("held")
	r.exec("select pg_copy_logical_replication_slot('held', 'copied', false)")
	filesOf := func(keys ...string) []string {
		plan := r.connector("held", keys...)
		return []string{"--debezium", plan[2], "--worker", plan[5]}
	}
	expectNext := func(want string, files []string, flags ...string) {
		t.Helper()
		got := execute(t, nil, slices.Concat([]string{"init"}, files, flags)...)
		if got.code != 0 || !strings.HasSuffix(steady(got.stdout), "next: "+want+"\n") {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
	const takeover = "walpost debezium takeover connector.json --worker worker.properties"
	dropping := filesOf("slot.drop.on.stop", "true")
	expectNext(takeover, filesOf(), "--wait=1m", "--dsn", r.cfg.ConnString())
	ownerFile := filepath.Join(t.TempDir(), "owner")
	must.OK(t, os.WriteFile(ownerFile, []byte(r.cfg.ConnString()), 0o600))
	expectNext(takeover, filesOf(), "--dsn-file", ownerFile)
	expectNext(takeover+" --slot copied", filesOf(), "--slot=copied")
	expectNext(takeover+" --plan", dropping)
	expectNext(takeover+" --slot copied", dropping, "--slot=copied")

	status := execute(t, []string{"WALPOST_ADMIN_LISTEN=off"}, append([]string{"status"}, dropping...)...)
	if !strings.Contains(status.stdout+status.stderr, "slot.drop.on.stop") {
		t.Errorf("status does not warn of slot.drop.on.stop: %+v", status)
	}

	expectAdviceOnCopy := func(want, unwanted string) {
		t.Helper()
		got := execute(t, []string{"WALPOST_ADMIN_LISTEN=off"}, append([]string{"status", "--slot=copied"}, dropping...)...)
		if text := steady(got.stdout); !strings.Contains(text, want) || strings.Contains(text, unwanted) {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
	expectAdviceOnCopy("walpost debezium takeover --worker worker.properties connector.json --slot copied", "walpost run")

	stop()
	expectAdviceOnCopy("walpost run", "walpost debezium takeover")
	expectNext("walpost run --debezium connector.json --worker worker.properties", filesOf())
}
