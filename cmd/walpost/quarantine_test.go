package main

import (
	"encoding/json"
	"math"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/command/quarantinecmd"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

// afterInit gives a database in which "walpost init" has made the tables, and the environment that leads a command there.
func afterInit(t *testing.T) (*planRig, []string) {
	t.Helper()
	r := newPlanRig(t)
	env := []string{"WALPOST_DSN=" + r.cfg.ConnString()}
	if got := execute(t, env, "init", "--create-table"); got.code != 0 {
		t.Fatal(got.stderr)
	}
	return r, env
}

// TestQuarantineExport: an export has all selected events with their payloads, and reads one at a time.
func TestQuarantineExport(t *testing.T) {
	t.Parallel()
	r := newPlanRig(t)
	walpost := func(args ...string) string {
		t.Helper()
		got := execute(t, []string{"WALPOST_DSN=" + r.cfg.ConnString()}, args...)
		if got.code != 0 {
			t.Fatalf("%s: exit %d\n%s", args, got.code, got.stderr)
		}
		return got.stdout
	}
	walpost("init", "--create-table")
	r.exec(`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, value, is_row, headers, record_time)
		select 'walpost', 'refused', '0/10', n, gen_random_uuid(), case when n % 2 = 0 then 'MESSAGE_TOO_LARGE' else 'INVALID_RECORD' end, null, n::text, 'public.outbox_events', 'order', 0,
		       convert_to(repeat('x', n), 'UTF8'), false, '[]', now() from generate_series(1, 300) n`)
	r.exec(`update walpost.quarantine set retry_at = '2100-01-02 03:04:05+00' where event_id = '2'`)
	if list := walpost("quarantine", "list"); !strings.Contains(list, "2100-01-02T03:04:05Z") || !strings.Contains(list, "only on request") {
		t.Errorf("the list does not say when events are tried again:\n%s", list)
	}
	if got := execute(t, []string{"WALPOST_DSN=" + r.cfg.ConnString()}, "status", "--admin-listen", "off"); !strings.Contains(got.stderr, "Next retry: 2100-01-02T03:04:05Z") || !strings.Contains(got.stderr, "Next retry: only on request") {
		t.Errorf("status does not say when events are tried again:\n%s", got.stderr)
	}
	lines := strings.Split(strings.TrimSpace(walpost("quarantine", "export", "--code", "MESSAGE_TOO_LARGE")), "\n")
	if len(lines) != 150 {
		t.Fatalf("%d lines, want 150", len(lines))
	}
	for i, line := range lines {
		var e quarantinecmd.Event
		must.OK(t, json.Unmarshal([]byte(line), &e))
		if want := 2 * (i + 1); e.Bytes != want || len(e.Payload) != want {
			t.Fatalf("event %d: %d bytes, and %d of payload; want %d", e.ID, e.Bytes, len(e.Payload), want)
		}
	}
}

// TestQuarantineHeldEvents: an export has the events that are held, and says what it lacks. The hint of status lets the largest of them pass, too.
func TestQuarantineHeldEvents(t *testing.T) {
	t.Parallel()
	r, env := afterInit(t)
	r.exec(`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, key, value, is_row, headers, record_time)
		select 'walpost', state, '0/10', n, gen_random_uuid(), reason, null, n::text, 'public.outbox_events', topic, 0, key::bytea, repeat('x', bytes)::bytea, reason = 'not_mappable', '[]', now()
		  from (values (1, 'refused', 'MESSAGE_TOO_LARGE', 'order', 'a', 1200000), (2, 'refused', 'INVALID_TIMESTAMP', 'order', 'b', 1), (3, 'behind', '', 'order', 'a', 3000000),
		               (4, 'behind', '', 'order', 'b', 1), (5, 'refused', 'not_mappable', 'user', 'a', 1), (6, 'behind', '', 'user', 'a', 5000000)) v (n, state, reason, topic, key, bytes) order by v.n`,
		`insert into walpost.quarantine_part values ('walpost', '0/10', 5, 0, 'row')`)
	for flags, want := range map[string]string{"": "123456", "--code MESSAGE_TOO_LARGE": "13", "--in-topic order": "1234", "--in-topic user --code INVALID_TIMESTAMP": ""} {
		got := execute(t, env, strings.Fields("quarantine export "+flags)...)
		ids := ""
		for line := range strings.Lines(got.stdout) {
			var e quarantinecmd.Event
			must.OK(t, json.Unmarshal([]byte(line), &e))
			if ids += e.EventID; len(e.Payload) != e.Bytes {
				t.Errorf("%q: event %s has %d of %d bytes", flags, e.EventID, len(e.Payload), e.Bytes)
			}
		}
		if warns := strings.Contains(got.stderr, "event 5 is exported without the long values"); got.code != 0 || ids != want || warns != strings.Contains(want, "5") {
			t.Errorf("%q: exit %d, events %q, want %q\n%s", flags, got.code, ids, want, got.stderr)
		}
	}
	if got := execute(t, env, "status", "--admin-listen", "off"); !strings.Contains(got.stderr, "max.message.bytes=3400000 on topic order") {
		t.Errorf("the hint is too small for the event that is held:\n%s", got.stderr)
	}
}

// TestWhyRowsMakeNoEvents: status says what is wrong with such rows. It has a way out for a wrong row, too, and not only for a wrong configuration.
func TestWhyRowsMakeNoEvents(t *testing.T) {
	t.Parallel()
	const why = `event 7 in table public.outbox_events: "none" is not a partition's number`
	list := command.ProblemsOf(diagnose.QuarantineFindings(&checkpoint.QuarantineSummary{Events: 1, Reasons: []checkpoint.QuarantineReason{
		{Reason: "not_mappable", Topic: "order", Events: 1, Refusal: stored.FailureOf("", problem.New(why, "the partition column holds 0 or more"))},
	}}, nil, nil))
	if len(list) != 1 || !strings.Contains(list[0].Error(), why) || !strings.Contains(problem.Hint(list[0]), `"walpost quarantine replace ID`) {
		t.Errorf("%v\nhint: %s", list, problem.Hint(list[0]))
	}
}

// TestMendLeavesTheTopic: what status says about one event does no harm to the others of its topic.
func TestMendLeavesTheTopic(t *testing.T) {
	t.Parallel()
	for _, reason := range []string{"INVALID_RECORD", "no_such_partition"} {
		got := diagnose.Remedy(checkpoint.QuarantineReason{Reason: reason, Topic: "orders", Partition: math.MaxInt32})
		if strings.Contains(got.String(), "cleanup.policy") || strings.Contains(got.String(), "-2147483648") || !strings.Contains(got.String(), `with "walpost quarantine replace ID --key KEY --reason WHY"; `) {
			t.Errorf("%s: %s", reason, got)
		}
	}
}

// TestAdviceFollowsTheRefusal covers the reasons whose cause and remedy depend on the stored detail.
func TestAdviceFollowsTheRefusal(t *testing.T) {
	t.Parallel()
	const message = "the value does not fit the schema"
	row := func(size int64) *stored.Failure {
		return stored.FailureOf("", rowchange.TooLarge(&decoder.Change{Long: size}, nil))
	}
	for _, c := range []struct {
		reason   string
		detail   *stored.Failure
		want     []string
		unwanted string
	}{
		{sink.InvalidRecord, stored.FailureOf("", problem.New(message, "an earlier build's hint")), []string{message, "--key", "--payload"}, "earlier build"},
		{sink.RowTooLarge, row(20 << 20), []string{"relay.max_event_bytes to 20MiB", "retry --code row_too_large --in-topic t"}, "replace"},
		{sink.RowTooLarge, row(120 << 20), []string{"quarantine replace"}, "max_event_bytes"},
	} {
		why, hint := diagnose.ExplainReason(checkpoint.QuarantineReason{Reason: c.reason, Topic: "t", Refusal: c.detail})
		got := why + "\n" + hint.Next().String()
		for _, want := range c.want {
			if !strings.Contains(got, want) || strings.Contains(got, c.unwanted) {
				t.Errorf("want %q and no %q in:\n%s", want, c.unwanted, got)
			}
		}
	}
}

// TestForgedTextIsNoCommand: the relay's role writes what these hints name, and an administrator gives them to a shell.
func TestForgedTextIsNoCommand(t *testing.T) {
	t.Parallel()
	const forged = "a;touch x;#"
	hints := []string{checkpoint.RelayFlags(forged), checkpoint.RelayFlags(forged + ".poll")}
	for _, reason := range []string{forged, "MESSAGE_TOO_LARGE", "UNKNOWN_TOPIC_OR_PARTITION", "INVALID_TIMESTAMP", "INVALID_RECORD", "TOPIC_AUTHORIZATION_FAILED", "no_such_partition"} {
		hints = append(hints, diagnose.Remedy(checkpoint.QuarantineReason{Reason: reason, Topic: forged}).String())
	}
	for _, hint := range hints {
		if n := strings.Count(hint, forged); n == 0 || n != strings.Count(hint, " '"+forged+"'") {
			t.Errorf("not quoted: %s", hint)
		}
	}
}

// TestSettingForARefusedTime: the broker's words say which limit it was. The event's age counts only without them.
func TestSettingForARefusedTime(t *testing.T) {
	t.Parallel()
	refusal := func(limits string) string {
		return `topic "t" partition 0: Timestamp 1798223441846 of message with offset 0 is out of range. The timestamp should be within [` + limits + "] (INVALID_TIMESTAMP)"
	}
	for name, c := range map[string]struct {
		recent       bool
		detail, want string
	}{
		"some seconds too old":  {true, refusal("1798223464664, -9223370238631281145"), "before"},
		"too new":               {true, refusal("-9223370238631281145, 1798223400000"), "after"},
		"a slow broker's clock": {false, refusal("1798220000000, 1798220040000"), "after"},
		"recent, and no words":  {true, "", "after"},
		"old, and no words":     {false, "", "before"},
	} {
		got := diagnose.Remedy(checkpoint.QuarantineReason{Reason: "INVALID_TIMESTAMP", Topic: "t", Future: c.recent, Refusal: sink.FailureOf(&client.Error{Detail: c.detail})})
		if !strings.HasPrefix(got.String(), "set message.timestamp."+c.want+".max.ms=") {
			t.Errorf("%s: %s", name, got)
		}
	}
}

// TestTopicThatCannotBeMade: once its events are in quarantine, status still says why Kafka has refused the topic.
func TestTopicThatCannotBeMade(t *testing.T) {
	t.Parallel()
	hint := diagnose.Remedy(checkpoint.QuarantineReason{
		Reason: "UNKNOWN_TOPIC_OR_PARTITION", Topic: "e.f",
		Refusal: stored.FailureOf(stored.TopicNotCreated, problem.New("topic e.f: the topic does not exist, and cannot be made: it collides with e_f", "change the topic template or the aggregate type")),
	})
	if !strings.Contains(hint.String(), "collides with e_f") || !strings.Contains(hint.String(), "replace --in-topic e.f --to-topic") || strings.Contains(hint.String(), "create topic") {
		t.Errorf("hint %q", hint)
	}
}

// TestQuarantineNamesTheNextStep: whichever event an operator looks at, the answer leads to the command that mends it.
func TestQuarantineNamesTheNextStep(t *testing.T) {
	t.Parallel()
	r, env := afterInit(t)
	r.exec(`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, key, value, is_row, headers, record_time)
		select 'walpost', state, '0/10', n, gen_random_uuid(), reason, null, n::text, 'public.outbox_events', 'order', 0, key::bytea, 'x', false, '[]', now()
		  from (values (1, 'refused', 'INVALID_RECORD', 'b'), (2, 'refused', 'MESSAGE_TOO_LARGE', 'a'), (3, 'behind', '', 'a'), (4, 'behind', '', 'a')) v (n, state, reason, key) order by v.n`)
	for command, want := range map[string]string{
		"quarantine show 1":         "replace ID --key KEY",
		"quarantine show 2 -o json": "--code MESSAGE_TOO_LARGE --in-topic order",
		"quarantine show 4":         "event 4 is blocked by event 2",
		"quarantine retry 4":        "event 4 is blocked by event 2",
		"drain --plan":              "do not wait for 4 events in quarantine",
		"drain --plan -o json":      "run a relay in this process",
	} {
		if got := execute(t, env, strings.Fields(command)...); !strings.Contains(got.stdout+got.stderr, want) {
			t.Errorf("%s does not say %q:\n%s%s", command, want, got.stdout, got.stderr)
		}
	}
}
