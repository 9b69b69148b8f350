package hostile

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// traps are functions of another role that must not run with our rights.
func (r *rig) traps(schema string) (sprung func() bool) {
	r.t.Helper()
	for _, sql := range []string{
		"create schema " + schema, "create sequence " + schema + ".traps",
		"create function " + schema + ".trap(anyelement) returns integer language sql volatile as $$ select nextval('" + schema + ".traps')::integer $$",
	} {
		r.exec(sql)
	}
	return func() (called bool) {
		r.t.Helper()
		must.OK(r.t, r.db.QueryRow(r.t.Context(), "select is_called from "+schema+".traps").Scan(&called))
		return called
	}
}

// TestForgedTextIsNoSQL: an intruder with the relay's role writes SQL and the names of views into
// walpost's tables, and waits until an administrator runs a command.
func TestForgedTextIsNoSQL(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.topic("order", nil)
	r.event("order", "a", 10)
	sprung := r.traps("planted")
	forge := func(run, order string) {
		r.exec(`insert into walpost.replay (run, slot, selection, events, at_table, at_place)
			values ($1, $2, jsonb_build_object('events', jsonb_build_array((select event_id from outbox_events limit 1)), 'order', $3::text, 'written_before', pg_current_xact_id()::text), 0, '', '')`, run, r.name, order)
	}
	forge("forged", "planted.trap(payload)")
	if _, stderr, err := r.run("replay", "--resume", "forged", "--rate", "0"); err == nil || !strings.Contains(stderr, "postgres.snapshot_order") {
		t.Errorf("a forged order: %v\n%s", err, stderr)
	}
	forge("honest", "created_at + interval '1 s'")
	r.must("replay", "--resume", "honest", "--rate", "0", "--snapshot-order", "created_at + interval '1 s'")
	if n := len(testkit.ReadAll(t, r.brokers, r.name+".order")); n != 1 {
		t.Errorf("%d events are published again, want 1", n)
	}

	// A row that came from the table, and is read there again.
	r.exec("create view planted.outbox_events as select event_id, aggregate_type, aggregate_id, event_type, repeat('x', planted.trap(1)) payload, occurred_at from public.outbox_events")
	r.exec(`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, key, value, is_row, headers, record_time)
		select $1, 'refused', '0/0', 1, gen_random_uuid(), 'row', jsonb_build_object('text', 'x'), event_id::text, 'public.outbox_events', '', -1, '', convert_to(jsonb_build_object(
			'schema', 'planted', 'table', 'outbox_events', 'lsn', 1, 'commit_lsn', 1, 'committed_at', now(), 'long', 5, 'columns', jsonb_build_array(
				jsonb_build_object('name', 'event_id', 'type', 2950, 'text', event_id), jsonb_build_object('name', 'aggregate_type', 'type', 25, 'text', 'order'),
				jsonb_build_object('name', 'aggregate_id', 'type', 25, 'text', 'a'), jsonb_build_object('name', 'event_type', 'type', 25, 'text', 'x'),
				jsonb_build_object('name', 'payload', 'type', 25, 'left_out', true), jsonb_build_object('name', 'occurred_at', 'type', 1184, 'text', now()))
			)::text, 'UTF8'), true, '[]', now() from outbox_events`, r.name)
	_, stderr, err := r.run("quarantine", "replace", "1", "--to-topic", r.name+".order", "--reason", "test")
	if err == nil || !strings.Contains(stderr, "planted.outbox_events, which is not configured") {
		t.Errorf("a forged row: %v\n%s", err, stderr)
	}
	if sprung() {
		t.Error("a planted function has run")
	}
}

// TestPlantedTrigger: an intruder has put a trigger on walpost's tables. It would run with the rights
// of a role that writes there. walpost's commands refuse to write.
func TestPlantedTrigger(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	sprung := r.traps("planted")
	intruder := testkit.Unique("intruder")
	r.exec("create role " + intruder)
	defer func() { r.exec("drop owned by " + intruder); r.exec("drop role " + intruder) }()
	r.exec("create function planted.spring() returns trigger language plpgsql as $$ begin perform planted.trap(1); return new; end $$")
	r.exec("grant create on schema planted to " + intruder)
	r.exec("alter function planted.spring() owner to " + intruder)
	for _, table := range []string{"checkpoint", "operator_log", "maintenance"} {
		r.exec("create trigger t before insert or update on walpost." + table + " for each row execute function planted.spring()")
	}
	for _, command := range [][]string{{"maintenance", "start", "--for", "1m", "--reason", "test"}, {"status"}, {"init"}, {"slot", "drop", "--reason", "test"}} {
		if stdout, stderr, err := r.run(command...); err == nil || !strings.Contains(stdout+stderr, "function planted.spring() belongs to role "+intruder) {
			t.Errorf("%s: %v\n%s%s", command[0], err, stdout, stderr)
		}
	}
	r.topic("order", nil)
	r.event("order", "a", 10)
	r.start()
	testkit.Await(t, "the relay says it", func() bool {
		return strings.Contains(r.relay.Log(), "function planted.spring() belongs to role "+intruder)
	})
	if sprung() {
		t.Error("a planted function has run")
	}
	r.exec("drop function planted.spring() cascade")
	r.arrived("order", 1)
	r.must("maintenance", "start", "--for", "1m", "--reason", "test")
	r.stop()
}

// TestForgedTopic: an intruder with the relay's role writes events into the quarantine, and runs into
// walpost.replay. They name topics to which no event of the outbox may go.
func TestForgedTopic(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	r := newRig(t)
	r.topic("order", nil)
	payments := "payments_" + r.name
	testkit.CreateTopicSpec(t, r.brokers, topic.Spec{Name: payments})
	testkit.CreateTopicSpec(t, r.brokers, topic.Spec{Name: "connect-configs"})
	allow := "--topics-allow=" + r.name + ".*,connect-*"
	r.start(allow)
	r.event("order", "a", 10)
	r.arrived("order", 1)
	for n, name := range []string{payments, "connect-configs", r.name + ".order"} {
		r.exec(`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, key, value, is_row, headers, record_time, retry_at)
			values ($1, 'refused', '0/1', $2, gen_random_uuid(), 'MESSAGE_TOO_LARGE', jsonb_build_object('text', 'x'), 'forged', 'public.outbox_events', $3, -1, 'k', '{}', false, '[]', now(), now())`, r.name, n, name)
	}
	r.exec(`insert into walpost.replay (run, slot, selection, events, at_table, at_place)
		values ('forged', $1, jsonb_build_object('to_topic', $2::text, 'written_before', pg_current_xact_id()::text), 0, '', '')`, r.name, payments)
	if _, stderr, err := r.run("replay", "--resume", "forged", allow); err == nil || !strings.Contains(stderr, "is not in topics.allow") {
		t.Errorf("a forged replay: %v\n%s", err, stderr)
	}
	r.arrived("order", 2) // the last one may
	for name, want := range map[string]string{payments: "is not in topics.allow", "connect-configs": "is reserved"} {
		testkit.Await(t, "the refusal of "+name, func() bool {
			var refused bool
			err := r.db.QueryRow(t.Context(), `select retry_at is null and state = 'refused' and strpos(refusal ->> 'text', $2) > 0 from walpost.quarantine where topic = $1`, name, want).Scan(&refused)
			return err == nil && refused
		})
		if n := len(testkit.ReadAll(t, r.brokers, name)); n != 0 {
			t.Errorf("%d records in %s", n, name)
		}
	}
	r.stop()
}
