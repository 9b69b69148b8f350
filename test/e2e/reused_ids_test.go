package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI11RecurringEvent checks that an event which equals an older one arrives, if the event id is the aggregate's id.
func TestI11RecurringEvent(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for _, fault := range []string{"kill", "lost slot", "snapshot"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			o := connectorOutbox(t, 0)
			connector, worker := o.connectorFiles(with("transforms.outbox.table.field.event.id", "aggregateid", "snapshot.mode", "when_needed"))
			emit := func(status string) {
				o.exec(`insert into out (id, aggregatetype, aggregateid, type, payload) values (gen_random_uuid(), 'order', '1', 'Changed', to_json($1::text))`, status)
			}
			r := o.runDebezium(connector, worker, "--snapshot", "none")
			r.awaitReady()
			emit("active")
			emit("paused")
			o.awaitConfirmed()
			var flags []string
			switch fault {
			case "kill":
				r.kill()
			case "lost slot":
				r.stop()
				o.dropSlot()
			case "snapshot":
				r.stop()
				o.exec(`delete from out`)
				flags = []string{"--snapshot", "initial"}
			}
			emit("active")
			r = o.runDebezium(connector, worker, flags...)
			r.awaitStream()
			o.awaitConfirmed()
			r.stop()
			if records := o.read("order"); len(records) < 3 || !strings.Contains(string(records[len(records)-1].Value), "active") {
				t.Errorf("the last event is not the last record: %v", records)
			}
			if stdout, _, _ := o.runPlain("check", "--debezium", connector, "--worker", worker); !strings.Contains(stdout, "unique index") {
				t.Errorf("check does not warn:\n%s", stdout)
			}
		})
	}
}
