package quarantinecmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/command/commandtest"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// TestShareWithNothingSelected: that is an error only where all shares have nothing.
func TestShareWithNothingSelected(t *testing.T) {
	t.Parallel()
	nothing := error(&problem.Error{Code: cli.Findings, Err: ErrNothingSelected})
	for _, c := range []struct {
		results []error
		errors  int
	}{
		{[]error{nothing}, 1},
		{[]error{nothing, nothing}, 1},
		{[]error{nil, nothing}, 0},
		{[]error{nothing, nil, nothing}, 0},
	} {
		var result error
		do, got := inAnyOf(len(c.results), func(*command.Session) error { return result }), 0
		for _, result = range c.results {
			if do(nil) != nil {
				got++
			}
		}
		if got != c.errors {
			t.Errorf("%v: %d errors", c.results, got)
		}
	}
}

// run runs a command on the events with these numbers.
func run(t *testing.T, r *commandtest.Rig, do func(*Selected, context.Context) error, f Options, numbers ...string) error {
	return InShares(t.Context(), r.App, &f, numbers, do)
}

// TestPlanOfNothing: where a command finds no event, its plan ends as the command does.
func TestPlanOfNothing(t *testing.T) {
	t.Parallel()
	r := commandtest.NewWithStore(t)
	testkit.Exec(t, r.DSN, `insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, key, value, is_row, headers, record_time)
		select 'walpost', state, '0/10', n, gen_random_uuid(), reason, null, n::text, 'public.outbox_events', 'order', 0, 'a', 'x', false, '[]', now()
		  from (values (1, 'refused', 'MESSAGE_TOO_LARGE'), (2, 'behind', ''), (3, 'published', 'MESSAGE_TOO_LARGE')) v (n, state, reason) order by v.n`)
	for _, do := range []func(*Selected, context.Context) error{(*Selected).Retry, (*Selected).Discard} {
		for _, c := range []struct{ numbers, topic, code string }{{numbers: "2"}, {numbers: "3"}, {numbers: "4"}, {topic: "user"}, {code: "INVALID_RECORD"}} {
			for _, plan := range []bool{false, true} {
				f := Options{Topic: c.topic, Code: c.code, Plan: plan, Reason: "test"}
				r.Expect(t, run(t, r, do, f, strings.Fields(c.numbers)...), cli.Findings, ErrNothingSelected.Error())
			}
		}
		r.Expect(t, run(t, r, do, Options{Plan: true}, "1", "4"), cli.OK, "1 event of the 2 requested")
	}
}

// TestBeingTried: an event that the relay is trying is shown. It is changed when that try has ended, and not before.
func TestBeingTried(t *testing.T) {
	t.Parallel()
	r := commandtest.NewWithStore(t)
	testkit.Exec(t, r.DSN, `insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, key, value, is_row, headers, record_time)
		select 'walpost', 'refused', '0/10', n, gen_random_uuid(), 'partition_unavailable', null, n::text, 'public.outbox_events', 'order', 0, convert_to(n::text, 'UTF8'), 'v', false, '[]', now()
		  from generate_series(1, 3) n`,
		`insert into walpost.checkpoint values ('walpost', '7000', 1, '0/100', 'k')`, `update walpost.checkpoint set releasing = '{1,2}'`)
	first := func() Event {
		t.Helper()
		var out bytes.Buffer
		app := *r.App
		app.Stdout = &out
		app.Format = command.FormatJSON
		must.OK(t, acrossShares(t.Context(), &app, &Options{Limit: 1}, (*Selected).list))
		var printed struct{ List []Event }
		must.OK(t, json.Unmarshal(out.Bytes(), &printed))
		return printed.List[0]
	}
	var shown Event
	must.OK(t, run(t, r, func(s *Selected, ctx context.Context) (err error) {
		shown, _, err = s.Describe(ctx)
		return err
	}, Options{}, "1"))
	if listed := first(); listed.NextTry != "in progress" || shown.NextTry != "in progress" {
		t.Errorf("next try: list has %q, show has %q", listed.NextTry, shown.NextTry)
	}
	// Retry waits for the try that is under way.
	r.Expect(t, run(t, r, (*Selected).Retry, Options{Wait: time.Millisecond}, "1"), cli.Failure, "1 event still not retried after 1ms")
	r.Expect(t, run(t, r, (*Selected).Replace, Options{Key: "k", HasKey: true, Reason: "test"}, "1"), cli.Findings, "0 events replaced; the relay is retrying 1 event")
	r.Expect(t, run(t, r, (*Selected).Discard, Options{Reason: "test"}, "1", "3"), cli.Findings, "1 event discarded; the relay is retrying 1 event")

	// The try ends only when the command has the lock that keeps the relay from the next one.
	after := func(releasing string, do func(*Selected, context.Context) error, f Options, number string) error {
		t.Helper()
		done := make(chan error, 1)
		go func() { done <- run(t, r, do, f, number) }()
		testkit.Await(t, "a command that waits", func() bool {
			var waits bool
			err := r.Conn.QueryRow(t.Context(), `select exists (select from pg_stat_activity a join pg_locks l using (pid)
				where a.datname = current_database() and locktype = 'advisory' and state = 'idle in transaction' and query like 'select count(*)%releasing%')`).Scan(&waits)
			return err == nil && waits
		})
		testkit.ExecOn(t, r.Conn, `update walpost.checkpoint set releasing = '`+releasing+`'`)
		return <-done
	}
	r.Expect(t, after("{2}", (*Selected).Discard, Options{Reason: "test", Wait: 5 * time.Minute}, "1"), cli.OK, "1 event discarded")
	r.Expect(t, after("{}", (*Selected).Replace, Options{Key: "other", HasKey: true, Reason: "test", Wait: 3 * time.Second}, "2"), cli.Failure,
		`the request remains queued for the current or next relay; if no relay is running, add --offline; "walpost status" shows the progress. The replacement is stored`)
	if key := first().Key; key == nil || *key != "other" {
		t.Errorf("the key was not replaced: %v", key)
	}
}

// TestConcurrentReplace stores another replacement while the command, which has made its plan, waits for the operator log.
func TestConcurrentReplace(t *testing.T) {
	t.Parallel()
	r := commandtest.NewWithStore(t)
	testkit.Exec(t, r.DSN, `insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, key, value, is_row, headers, record_time)
		values ('walpost', 'refused', '0/10', 1, gen_random_uuid(), 'MESSAGE_TOO_LARGE', null, '1', 'public.outbox_events', 'order', 0, 'a', 'v', false, '[]', now())`)
	read := func() checkpoint.Quarantined {
		q, err := checkpoint.ReadQuarantined(t.Context(), r.Conn, "walpost", 1)
		must.OK(t, err)
		return *q
	}
	blocker := testkit.Connect(t, r.DSN)
	testkit.ExecOn(t, blocker, `begin; lock walpost.operator_log`)
	second := Options{Key: "b", HasKey: true, Reason: "test", Wait: time.Millisecond}
	done := make(chan error, 1)
	go func() { done <- run(t, r, (*Selected).Replace, second, "1") }()
	testkit.Await(t, "a command that waits", func() bool {
		var waits bool
		err := blocker.QueryRow(t.Context(), `select exists (select from pg_locks where pg_backend_pid() = any (pg_blocking_pids(pid)))`).Scan(&waits)
		return err == nil && waits
	})
	first := checkpoint.Replacement{Quarantined: read()}
	first.Value = []byte("first")
	_, err := checkpoint.Replace(t.Context(), r.Conn, "walpost", []checkpoint.Replacement{first}, "test")
	must.OK(t, err)
	testkit.ExecOn(t, blocker, `rollback`)
	err = <-done
	if _, refused := errors.AsType[*checkpoint.ReplacedError](err); !refused || string(read().Key) != "a" {
		t.Errorf("got %v and the key %s", err, read().Key)
	}
	r.Expect(t, err, cli.Findings, "")

	r.Expect(t, run(t, r, (*Selected).Replace, second, "1"), cli.Failure, "") // no relay runs
	if q := read(); string(q.Key) != "b" || string(q.Value) != "first" {
		t.Errorf("a later command left the key %s and the value %s", q.Key, q.Value)
	}
}

// TestDecisionOnAnEventInDoubt: discard and replace warn if Kafka may have, or still get, the event as it was.
func TestDecisionOnAnEventInDoubt(t *testing.T) {
	t.Parallel()
	r := commandtest.NewWithStore(t)
	testkit.Exec(t, r.DSN, `insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, key, value, is_row, headers, record_time)
		select 'walpost', 'refused', '0/10', n, gen_random_uuid(), reason, null, n::text, 'public.outbox_events', 'order', 0, convert_to(n::text, 'UTF8'), 'v', false, '[]', now()
		  from (values (1, 'partition_unavailable'), (2, 'MESSAGE_TOO_LARGE')) v (n, reason) order by v.n`)
	for name, c := range map[string]struct {
		do     func(*Selected, context.Context) error
		number string
		warns  bool
	}{
		"discard":                 {(*Selected).Discard, "1", true},
		"replace":                 {(*Selected).Replace, "1", true},
		"retry":                   {(*Selected).Retry, "1", false},
		"discard a refused event": {(*Selected).Discard, "2", false},
	} {
		r.Output.Reset()
		must.OK(t, run(t, r, c.do, Options{Plan: true, Key: "k", HasKey: true}, c.number))
		if strings.Contains(r.Output.String(), "partition_unavailable") != c.warns {
			t.Errorf("%s: want a warning: %t\n%s", name, c.warns, r.Output)
		}
	}
}

// An old event must not become the latest value of its key in a compacted topic.
func TestRefusesACompactedTopic(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		topic     dedup.TopicInfo
		overwrite bool
		want      int
	}{
		"not compacted":        {dedup.TopicInfo{Exists: true}, false, cli.OK},
		"compacted":            {dedup.TopicInfo{Compacted: true}, false, cli.Decision},
		"compacted and empty":  {dedup.TopicInfo{Compacted: true, Empty: true}, false, cli.OK},
		"--overwrite":          {dedup.TopicInfo{Compacted: true}, true, cli.OK},
		"hidden by an ACL":     {dedup.TopicInfo{Hidden: true}, false, cli.Decision},
		"settings are unknown": {dedup.TopicInfo{Unknown: errors.New("denied")}, false, cli.Decision},
	} {
		r := &Selected{flags: &Options{Overwrite: c.overwrite}}
		if err := r.refuseOverwrite("orders", c.topic); cli.ExitCode(err) != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
}
