package main

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestSlotDroppedInSQL: a slot was renamed, and the old one dropped with PostgreSQL's own function. It leaves an event in quarantine that
// no relay publishes. That is said, with the commands that give it to the new slot.
func TestSlotDroppedInSQL(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	r := newPlanRig(t)
	expect := func(code int, want string, args ...string) {
		t.Helper()
		got := execute(t, []string{"WALPOST_DSN=" + r.cfg.ConnString(), "WALPOST_ADMIN_LISTEN=off"}, args...)
		if got.code != code || !strings.Contains(got.stdout+got.stderr, want) {
			t.Fatalf("%s: exit %d, want %d with %q:\n%s%s", args, got.code, code, want, got.stdout, got.stderr)
		}
	}
	initOld := []string{"init", "--slot=old", "--publication=old", "--create-table"}
	initNew := []string{"init", "--slot=new", "--publication=new"}
	expect(0, "created", initOld...)
	expect(0, "created", initNew...)
	r.exec("update walpost.checkpoint set epoch = 1, tables = array['public.outbox_events'::regclass::oid || ' public.outbox_events']",
		`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, is_row, headers, record_time)
		values ('old', 'refused', '0/10', 0, gen_random_uuid(), 'MESSAGE_TOO_LARGE', null, 'a', 'public.outbox_events', 'order', 0, false, '[]', now())`)
	expect(0, "1 event remains in the quarantine of slot", initNew...)
	expect(3, `in the quarantine of slot "old"`, "status", "--slot=new", "--publication=new")
	expect(0, `in the quarantine of slot "old"`, "quarantine", "list", "--slot=new", "--publication=new")

	r.exec("select pg_drop_replication_slot('old')")
	for _, command := range [][]string{{"status", "--slot=new", "--publication=new"}, initNew} {
		code := 0
		if command[0] == "status" {
			code = 3
		}
		expect(code, `slot "old", which no longer exists`, command...)
		expect(code, "walpost slot drop --slot old", command...)
	}
	expect(2, "--reason", "slot", "drop", "--slot=old", "--publication=old")
	expect(0, "was already dropped", "slot", "drop", "--slot=old", "--publication=old", "--reason=renamed")
	expect(0, "nothing is left to do", "slot", "drop", "--slot=old", "--publication=old", "--reason=again")
	const restart = `stop the relay of slot "new", run "walpost init --slot new --publication new", and start it again`
	expect(3, restart, "status", "--slot=new", "--publication=new")
	stop := r.hold("new")
	expect(0, restart, initNew...)
	stop()
	expect(0, `moved from dropped slot "old" to this slot: 1`, initNew...)
	expect(3, "1 event for topic order quarantined", "status", "--slot=new", "--publication=new")
	expect(4, "does not exist", "slot", "drop", "--slot=never", "--reason=typo")
}

// TestI2SlotRenamedWithQuarantine: neither init nor run begins with a new slot while the old one has an event in
// quarantine. The commands of the hint move it, and what was written meanwhile becomes a gap of the new slot.
func TestI2SlotRenamedWithQuarantine(t *testing.T) {
	t.Parallel()
	r := newPlanRig(t)
	expect := func(code int, want string, args ...string) {
		t.Helper()
		got := execute(t, []string{"WALPOST_DSN=" + r.cfg.ConnString(), "WALPOST_ADMIN_LISTEN=off"}, args...)
		if got.code != code || !strings.Contains(got.stdout+got.stderr, want) {
			t.Fatalf("%s: exit %d, want %d with %q:\n%s%s", args, got.code, code, want, got.stdout, got.stderr)
		}
	}
	expect(0, "created", "init", "--slot=old", "--create-table")
	r.exec(`insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, is_row, headers, record_time)
		values ('old', 'refused', '0/10', 0, gen_random_uuid(), 'MESSAGE_TOO_LARGE', null, 'a', 'public.outbox_events', 'order', 0, false, '[]', now())`)
	old := "old"
	for _, name := range []string{"created", "by_hand"} {
		r.exec("update walpost.checkpoint set epoch = 1, lsn = pg_current_wal_lsn(), tables = array['public.outbox_events'::regclass::oid || ' public.outbox_events'] where slot = '"+old+"'",
			"insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at) values (gen_random_uuid(), 'order', '"+name+"', 1, 'E', '{}', now())")
		if name == "by_hand" {
			r.exec("select pg_create_logical_replication_slot('by_hand', 'pgoutput')")
		}
		drop := "walpost slot drop --slot " + old + " --leave-gap"
		expect(4, drop, "init", "--slot="+name)
		expect(4, strings.Replace(drop, "--slot", "--brokers 127.0.0.1:1 --slot", 1), "run", "--slot="+name, "--brokers=127.0.0.1:1", "--snapshot=initial")
		expect(0, "is dropped", strings.Fields(drop)[1:]...)
		expect(4, "which was dropped", "run", "--slot="+name, "--brokers=127.0.0.1:1")
		expect(0, "", "init", "--slot="+name)
		expect(0, "MESSAGE_TOO_LARGE", "quarantine", "list", "--slot="+name)
		expect(0, "an operator dropped the slot past", "recover", "--plan", "--slot="+name)
		old = name
	}
}

// TestDroppedSlotOfAnotherKafka: a slot is gone before it has sent all, and another relay publishes the table to another
// Kafka cluster. Its cleanup keeps the rows until an operator gives them up.
func TestDroppedSlotOfAnotherKafka(t *testing.T) {
	t.Parallel()
	r := newPlanRig(t)
	run := func(code int, want string, args ...string) {
		t.Helper()
		got := execute(t, []string{"WALPOST_DSN=" + r.cfg.ConnString(), "WALPOST_ADMIN_LISTEN=off"}, args...)
		if got.code != code || !strings.Contains(got.stdout+got.stderr, want) {
			t.Fatalf("%s: exit %d, want %d with %q:\n%s%s", args, got.code, code, want, got.stdout, got.stderr)
		}
	}
	run(0, "", "init", "--slot=gone", "--publication=gone", "--create-table")
	run(0, "", "init", "--slot=stays", "--publication=stays")
	r.exec("update walpost.checkpoint set kafka_cluster = slot, lsn = '0/1', tables = array['public.outbox_events'::regclass::oid || ' public.outbox_events']",
		"select pg_drop_replication_slot('gone')")
	keeps := func(want bool) {
		t.Helper()
		var oid uint32
		must.OK(t, r.conn.QueryRow(t.Context(), "select 'public.outbox_events'::regclass::oid").Scan(&oid))
		publishers, err := checkpoint.ReadPublishers(t.Context(), r.conn, "stays")
		list := publishers.Of(oid, "public.outbox_events")
		if err != nil || len(list) != 2 || list[1].Gone == want {
			t.Fatalf("rows are kept: want %t; %+v, %v", want, list, err)
		}
	}
	drop := []string{"slot", "drop", "--slot=gone", "--publication=gone", "--reason=retired"}
	run(4, "walpost recover", drop...)
	keeps(true)
	run(0, "was already dropped", append(drop, "--skip-undelivered")...)
	keeps(false)
}
