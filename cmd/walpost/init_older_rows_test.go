package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
)

// TestOlderRowsAreDecidedFirst checks that no command suggests a plain start, after which a snapshot would be out of order.
func TestOlderRowsAreDecidedFirst(t *testing.T) {
	t.Parallel()
	choice := regexp.MustCompile(`(?i)next: .*walpost run .*--snapshot initial\s*.*walpost run .*--snapshot none`)
	for _, source := range []string{"slot", "poll"} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			dsn := testkit.Postgres(t, 0).NewDB(t)
			testkit.Exec(t, dsn, `create table outbox_events (seq bigint generated always as identity, event_id uuid primary key,
				aggregate_type text not null, aggregate_id text not null, event_type text, payload jsonb)`,
				`insert into outbox_events values (default, gen_random_uuid(), 'order', '1', 'Placed', '{}')`)
			env := []string{"WALPOST_DSN=" + dsn, "WALPOST_SLOT=" + testkit.Unique("older"), "WALPOST_SOURCE=" + source, "WALPOST_ADMIN_LISTEN=off", "WALPOST_SINK=stdout"}
			for i, command := range []string{"init", "init", "status"} {
				if got := execute(t, env, command); !choice.MatchString(got.stdout) {
					t.Errorf("step %d, %s, does not offer the choice: %+v", i, command, got)
				}
			}
			if got := execute(t, env, "init", "-o", "json"); !strings.Contains(got.stdout, `"older_rows_undecided": true`) {
				t.Errorf("the JSON of init lacks the question: %+v", got)
			}
			const finding = `"code": "older_rows"`
			if got := execute(t, env, "check", "-o", "json"); got.code != 0 || !strings.Contains(got.stdout, finding) {
				t.Errorf("check does not warn: %+v", got)
			}
			for _, decision := range []string{"initial", "none"} {
				if got := execute(t, env, "check", "-o", "json", "--snapshot", decision); got.code != 0 || strings.Contains(got.stdout, finding) {
					t.Errorf("check with --snapshot %s: %+v", decision, got)
				}
			}
		})
	}
}

// TestInitPassesTheSnapshotOn checks the next command, whose role may be unable to read that a snapshot is owed.
func TestInitPassesTheSnapshotOn(t *testing.T) {
	t.Parallel()
	next := regexp.MustCompile(`next: walpost run .*--snapshot initial\n$`)
	for _, source := range []string{"slot", "poll"} {
		dsn := testkit.Postgres(t, 0).NewDB(t)
		testkit.Exec(t, dsn, `create table outbox_events (seq bigint generated always as identity, event_id uuid primary key,
			aggregate_type text not null, aggregate_id text not null, event_type text, payload jsonb)`,
			`insert into outbox_events values (default, gen_random_uuid(), 'order', '1', 'Placed', '{}')`)
		env := []string{"WALPOST_DSN=" + dsn, "WALPOST_SLOT=" + testkit.Unique("older"), "WALPOST_SOURCE=" + source}
		if got := execute(t, env, "init", "--snapshot", "initial"); !next.MatchString(got.stdout) {
			t.Errorf("%s: %+v", source, got)
		}
	}
}
