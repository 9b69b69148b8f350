package e2e

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI6ConnectorFirstStart checks the first starts of a connector without walpost's tables, and that a slot which is
// lost afterwards is not recreated.
func TestI6ConnectorFirstStart(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	finish := func(o *outbox, connector, worker string) {
		replicas := []*relay{o.runDebezium(connector, worker), o.runDebezium(connector, worker)}
		o.awaitCount("order", 10)
		o.debeziumRows(11, 10, 97)
		o.awaitCount("order", 20)
		o.awaitConfirmed()
		for _, r := range replicas {
			if !r.Running() {
				o.t.Fatalf("a replica has exited:\n%s", r.Log())
			}
		}
		for _, r := range replicas {
			r.stop()
		}
		o.dropSlot()
		o.runDebezium(connector, worker).wantExit(4, "does not exist", "walpost init")
	}
	t.Run("after a failed start", func(t *testing.T) {
		t.Parallel()
		o := connectorOutbox(t, 10)
		o.statements("drop schema walpost cascade; drop publication PUB")
		connector, worker := o.connectorFiles(map[string]string{"snapshot.mode": "initial", "publication.autocreate.mode": "all_tables"})
		failed := o.runDebezium(connector, worker, "--brokers", "127.0.0.1:1")
		failed.Await("the publication", func() bool { return query[bool](o, `select exists (select from pg_publication)`) })
		failed.stop()
		finish(o, connector, worker)
	})
	t.Run("with a DBA's publication and a role without CREATE", func(t *testing.T) {
		t.Parallel()
		o := connectorOutbox(t, 10)
		o.statements("drop schema walpost cascade; create role " + o.slot + " login replication; grant select on out to " + o.slot)
		connector, worker := o.connectorFiles(map[string]string{"snapshot.mode": "initial", "database.user": o.slot})
		o.runDebezium(connector, worker).wantExit(4, "does not exist", `"walpost init --checkpoint=false"`)
		if _, stderr, code := o.runPlain("init", "--debezium", connector, "--worker", worker, "--checkpoint=false"); code != 0 {
			t.Fatalf("init: exit %d\n%s", code, stderr)
		}
		finish(o, connector, worker)
	})
}

// TestConnectorRestartInAnIdleDatabase restarts a connector without walpost's tables before anything was written.
func TestConnectorRestartInAnIdleDatabase(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for mode, older := range map[string]int{"initial": 10, "no_data": 0} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			o := connectorOutbox(t, 10)
			o.statements("drop schema walpost cascade; create role " + o.slot + " login replication; grant select on out to " + o.slot)
			connector, worker := o.connectorFiles(map[string]string{"snapshot.mode": mode, "database.user": o.slot})
			o.withFiles(0, connector, worker, "init", "--checkpoint=false")
			first := o.runDebezium(connector, worker)
			first.awaitReady()
			o.awaitConfirmed()
			first.stop()

			o.debeziumRows(11, 10, 97)
			second := o.runDebezium(connector, worker)
			second.awaitReady()
			o.awaitConfirmed()
			second.stop()
			if got := len(o.read("order")); got != older+10 {
				t.Errorf("got %d records, want %d", got, older+10)
			}
		})
	}
}
