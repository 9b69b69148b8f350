package e2e

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/testkit/must"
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

// TestUniqueIDsNeedNoLogin checks that a killed relay's successor repeats nothing, although the server refuses new
// logins from its deduplication scan on. The events are late, so only their unique ids identify them.
func TestUniqueIDsNeedNoLogin(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for name, in := range map[string]installation{"slot": {}, "polling": {polling: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newStage(t, in)
			s.startRelay()
			s.r.stop()
			armed := func(spec string) *relay {
				args := append([]string{"run", "--admin-listen", "127.0.0.1:0", "--log-format", "json"}, s.relayFlags...)
				return s.startCommand(failpoints(t), nil, []string{failpoint.Env + "=" + spec}, args...)
			}
			s.writeEvents()
			time.Sleep(11 * time.Second) // a record that is sent later than 10 seconds after its commit gets the time of sending
			armed("sink.after-send=crash").died("sink.after-send")

			gate := newFile(t)
			s.r = armed("dedup.in-tail=stall:" + gate)
			s.r.awaitAt("dedup.in-tail")
			limitConnections(s)
			must.OK(t, os.Remove(gate))
			s.writeEvents()
			s.awaitConfirmed()
			s.r.stop()
			if records := s.read("order"); len(records) != s.events {
				t.Errorf("Kafka has %d records of %d events", len(records), s.events)
			}
		})
	}
}
