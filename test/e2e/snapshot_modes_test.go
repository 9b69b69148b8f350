package e2e

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestSnapshotModes: what a connector's snapshot.mode does to a slot that is
// there, used, in use or gone.
func TestSnapshotModes(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	start := func(o *outbox, mode string) func(flags ...string) *relay {
		connector, worker := o.connectorFiles(map[string]string{"snapshot.mode": mode})
		return func(flags ...string) *relay { return o.runDebezium(connector, worker, flags...) }
	}
	t.Run("initial_only", func(t *testing.T) {
		t.Parallel()
		o := connectorOutbox(t, 100)
		run := start(o, "initial_only")
		for range 2 { // the second time there is nothing to do
			if code := run().wait(); code != 0 {
				t.Fatalf("exit code %d", code)
			}
		}
		if o.slots() != 0 {
			t.Error("it left a slot that nobody reads")
		}
		o.noRepeats("order", 100)
	})
	t.Run("initial, and a standby", func(t *testing.T) {
		t.Parallel()
		o := connectorOutbox(t, 20_000)
		run := start(o, "initial")
		relays := []*relay{run(), run(), run()}
		o.awaitCount("order", 20_000)
		o.debeziumRows(20_001, 100, 97)
		testkit.Await(t, "the slot", func() bool { return o.slots() == 1 })
		o.awaitConfirmed()
		for _, r := range relays {
			if !r.Running() {
				t.Errorf("an instance has ended: %v", r.State())
				continue
			}
			r.stop()
		}
		o.noRepeats("order", 20_100)
	})
	t.Run("always, and a standby", func(t *testing.T) {
		t.Parallel()
		o := connectorOutbox(t, 100)
		run := start(o, "always")
		first := run()
		first.awaitStream()
		second := run()
		second.awaitReason("waiting_for_slot")
		o.debeziumRows(101, 10, 97)
		o.awaitConfirmed()
		o.noRepeats("order", 110)
		first.stop()
		second.awaitStream()
		second.stop()
		if n := len(o.read("order")); n != 220 {
			t.Errorf("%d records after the second snapshot, want 220", n)
		}
	})
	t.Run("initial on a slot that nobody has read", func(t *testing.T) {
		t.Parallel()
		o := connectorOutbox(t, 100)
		o.exec(`select pg_create_logical_replication_slot($1, 'pgoutput')`, o.slot)
		run := start(o, "initial")
		run().wantExit(4, "cannot determine whether the rows older than it were published", "--snapshot none")
		o.debeziumRows(101, 10, 97) // in the snapshot and in the stream
		r := run("--snapshot", "initial")
		r.awaitStream()
		o.awaitConfirmed()
		r.stop()
		r = run()
		r.awaitStream()
		r.stop()
		o.noRepeats("order", 110)
	})
	t.Run("initial on a slot of an empty outbox", func(t *testing.T) {
		t.Parallel()
		o := connectorOutbox(t, 0)
		o.exec(`select pg_create_logical_replication_slot($1, 'pgoutput')`, o.slot)
		o.debeziumRows(1, 10, 97)
		o.exec(`delete from out`)
		r := start(o, "initial")()
		r.awaitStream()
		o.awaitConfirmed()
		r.stop()
		o.noRepeats("order", 10)
	})
	for _, mode := range []string{"no_data", "initial"} {
		t.Run(mode+" and the slot is gone", func(t *testing.T) {
			t.Parallel()
			o := connectorOutbox(t, 0)
			run := start(o, mode)
			r := run()
			r.awaitStream()
			o.debeziumRows(1, 10, 97)
			o.awaitConfirmed()
			r.stop()
			o.dropSlot()
			run().wantExit(4, "does not exist, but walpost has published from it up to", `"walpost recover --offline" recreates it`)
			r = start(o, "when_needed")()
			o.debeziumRows(11, 10, 97)
			r.awaitStream()
			o.awaitConfirmed()
			r.stop()
			if repeats := checkNumbers(t, o.read("order"), 20); repeats > 10 {
				t.Errorf("%d repeats", repeats)
			}
		})
	}
	t.Run("when_needed and the slot is lost", func(t *testing.T) {
		t.Parallel()
		server := testkit.PrivatePostgres(t, pgserver.Options{Major: kafkaMajor, FsyncOff: true, Settings: map[string]string{"max_slot_wal_keep_size": "1MB"}})
		o := bareDebezium(t, server.DSN("postgres"))
		o.createTopic("order")
		run := start(o, "when_needed")
		r := run("--snapshot", "none")
		r.awaitReady()
		o.debeziumRows(1, 10, 97)
		o.awaitConfirmed()
		r.stop()
		o.debeziumRows(11, 90, 97)
		o.loseSlot()
		run("--on-lost-slot", "stop").wantExit(4, "is lost", `"walpost recover --offline" recreates the slot`)
		r = run()
		o.awaitCount("order", 100)
		r.awaitStream()
		r.stop()
		o.noRepeats("order", 100)
	})
	for _, mode := range []string{"when_needed", "always"} {
		t.Run(mode+" and deleted rows", func(t *testing.T) {
			t.Parallel()
			o := connectorOutbox(t, 0)
			run := start(o, mode)
			r := run()
			r.awaitReady()
			o.debeziumRows(1, 10, 97)
			o.awaitConfirmed()
			r.stop()
			o.dropSlot()
			o.debeziumRows(11, 10, 97)
			o.exec(`delete from out`)
			r = run()
			r.awaitStream()
			r.awaitReason("gap")
			r.stop()
		})
	}
	t.Run("without init", func(t *testing.T) {
		t.Parallel()
		o := connectorOutbox(t, 0)
		o.statements("drop schema walpost cascade; drop publication PUB")
		connector, worker := o.connectorFiles(map[string]string{"snapshot.mode": "when_needed", "publication.autocreate.mode": "all_tables"})
		r := o.runDebezium(connector, worker)
		r.awaitStream()
		o.debeziumRows(1, 10, 97)
		o.awaitConfirmed()
		r.stop()
		o.dropSlot()
		o.debeziumRows(11, 10, 97)
		o.runDebezium(connector, worker).wantExit(4, "does not exist", "--snapshot initial")
		o.runDebezium(connector, worker, "--snapshot", "none").wantExit(4, "does not exist", "walpost init")
		if stdout, _, code := o.runPlain("check", "--debezium", connector, "--worker", worker); code == 0 {
			t.Errorf("check passes:\n%s", stdout)
		}
		if _, stderr, code := o.runPlain("init", "--debezium", connector, "--worker", worker); code != 0 {
			t.Fatalf("init: exit %d\n%s", code, stderr)
		}
		r = o.runDebezium(connector, worker, "--snapshot", "initial")
		r.awaitStream()
		r.stop()
		o.noRepeats("order", 20)
	})
}

// loseSlot writes WAL until the server has given the slot up.
func (o *outbox) loseSlot() {
	o.t.Helper()
	testkit.Await(o.t, "the loss of the slot", func() bool {
		o.exec(`select pg_logical_emit_message(false, 'filler', repeat('x', 1000000)) from generate_series(1, 20)`)
		o.exec(`select pg_switch_wal()`)
		o.exec(`checkpoint`)
		return query[bool](o, `select wal_status = 'lost' from pg_replication_slots where slot_name = $1`, o.slot)
	})
}
