package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/pgserver"

	"github.com/walpost/walpost/internal/testkit/must"
)

// recordedCommands run in this order in every state. Those that change the database come last.
var recordedCommands = []string{
	"status", "peek", "guard --once", "drain --plan", "recover --plan", "recover --gap 99", "slot advance --plan", "slot drop --plan",
	"quarantine list", "quarantine show 1", "quarantine export", "quarantine retry --all --plan", "quarantine discard 1 --plan",
	"quarantine replace 1 --key k --plan", "kafka-only", "hold list", "cleanup --retention-published 1h --wait 0s --plan",
	"cleanup --forget-topic order --plan", "replay --resume none --brokers 127.0.0.1:1", "verify --from 1h --to 2h --brokers 127.0.0.1:1",
	"config validate --connect --brokers 127.0.0.1:1",
	"hold add --tenant acme --reason audit", "hold remove 99 --reason none", "maintenance stop", "maintenance start --reason work",
	"quarantine discard 1 --reason test", "recover --give-up test", "slot drop --reason retired", "init --copy", "init",
}

// TestCommandResults compares the exit code, JSON and stderr of each command with a golden file, in the states of
// the database in which the commands differ. "-update" rewrites the files.
func TestCommandResults(t *testing.T) {
	t.Parallel()
	if slices.Max(testkit.Majors(t)) != pgserver.Default {
		t.Skip("the golden files are those of the default PostgreSQL version")
	}
	const event = `insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at)
		values ('0190a000-0000-7000-8000-000000000001', 'order', '1', 1, 'Placed', '{}', now())`
	// gap and entry go to the last share, if there are several.
	const gap = `insert into walpost.gap (slot, from_lsn, to_lsn, reason, description) values (%s, '0/1', '0/2', 'slot_moved', 'the slot was moved')`
	const entry = `insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, key, value, is_row, headers, record_time)
		values (%s, 'refused', '0/10', 0, gen_random_uuid(), 'MESSAGE_TOO_LARGE', jsonb_build_object('text', 'too large'), 'e1', 'public.outbox_events', 'order', 0, 'a', 'x', false, '[]', now())`
	const slot, cursor = "'walpost'", "(select max(slot) from walpost.checkpoint)"
	shares := []string{"WALPOST_SOURCE=poll", "WALPOST_SHARES=2", "WALPOST_TABLE=public.marked", "WALPOST_MARK_COLUMN=sent_at"}
	for name, state := range map[string]struct {
		env  []string
		sql  []string // after "walpost init"
		role string
	}{
		"no-tables":    {sql: []string{"drop schema walpost cascade"}},
		"no-privilege": {sql: []string{"create role stranger login replication"}, role: "stranger"},
		"slot":         {sql: []string{event}},
		"gap":          {sql: []string{event, fmt.Sprintf(gap, slot)}},
		"quarantine":   {sql: []string{fmt.Sprintf(entry, slot)}},
		"poll":         {env: []string{"WALPOST_SOURCE=poll"}, sql: []string{event, fmt.Sprintf(gap, cursor), fmt.Sprintf(entry, cursor)}},
		"poll-shares":  {env: shares, sql: []string{fmt.Sprintf(gap, cursor), fmt.Sprintf(entry, cursor)}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newPlanRig(t)
			env := func(dsn string) []string {
				return append([]string{"WALPOST_DSN=" + dsn, "WALPOST_ADMIN_LISTEN=off"}, state.env...)
			}
			r.exec(`create table marked (event_id uuid primary key, aggregate_type text, aggregate_id text not null, event_type text, payload jsonb,
				seq bigserial unique, sent_at timestamptz); create index on marked (seq) where sent_at is null`)
			dsn := r.cfg.ConnString()
			if got := execute(t, env(dsn), "init", "--create-table"); got.code != 0 {
				t.Fatal(got.stderr)
			}
			r.exec(state.sql...)
			if state.role != "" {
				dsn = fmt.Sprintf("host=%s port=%d dbname=postgres user=%s sslmode=disable", r.cfg.Host, r.cfg.Port, state.role)
			}
			var b strings.Builder
			for _, command := range recordedCommands {
				got := execute(t, env(dsn), strings.Fields(command+" -o json")...)
				var line bytes.Buffer
				if got.stdout != "" {
					must.OK(t, compactJSON(&line, got.stdout))
				}
				b.WriteString(maskVolatile(fmt.Sprintf("$ %s: exit %d\n%s%s", command, got.code, &line, got.stderr)))
			}
			compareGenerated(t, filepath.Join("testdata", "results", name+".golden"), b.String())
		})
	}
}

// compactJSON writes each JSON value of text on one line.
func compactJSON(out *bytes.Buffer, text string) error {
	for values := json.NewDecoder(strings.NewReader(text)); values.More(); out.WriteByte('\n') {
		var value json.RawMessage
		if err := values.Decode(&value); err != nil {
			return err
		}
		if err := json.Compact(out, value); err != nil {
			return err
		}
	}
	return nil
}

var volatile = []struct {
	pattern *regexp.Regexp
	mask    string
}{
	{regexp.MustCompile(`\b0/[0-9A-F]{3,}`), "LSN"},
	{regexp.MustCompile(`\d{4}-\d\d-\d\dT[\d:.]+Z( \([\dhms]+\))?`), "TIME"},
	{regexp.MustCompile(`[\d.]+ [KM]?B\b`), "SIZE"},
	{regexp.MustCompile(`transaction \d+`), "transaction N"},
	{regexp.MustCompile(`("(\w+_(bytes|seconds)|version|system_id|run|published_before)"):("[^"]*"|[\d.e-]+)`), "$1:N"},
	{regexp.MustCompile(`127\.0\.0\.1:\d+`), "ADDR"},
}

func maskVolatile(text string) string {
	for _, v := range volatile {
		text = v.pattern.ReplaceAllString(text, v.mask)
	}
	return text
}
