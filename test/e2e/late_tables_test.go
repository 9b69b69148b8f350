package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestTablesAddedLate runs init for a connector whose relay has worked without walpost's tables. That opens no gap, and
// publishes no old row. A relay that was stopped meanwhile asks once, because its slot looks like one that was only peeked at.
func TestTablesAddedLate(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for _, stopped := range []bool{false, true} {
		t.Run(fmt.Sprint("stopped=", stopped), func(t *testing.T) {
			t.Parallel()
			o := connectorOutbox(t, 100)
			o.exec(`drop schema walpost cascade`)
			o.exec(`select pg_create_logical_replication_slot($1, 'pgoutput')`, o.slot)
			connector, worker := o.connectorFiles(map[string]string{"snapshot.mode": "initial"})
			r := o.runDebezium(connector, worker, "--snapshot", "none")
			o.debeziumRows(101, 10, 97)
			o.awaitConfirmed()
			if stopped {
				r.stop()
			}
			said := o.withFiles(0, connector, worker, "init")
			if both := strings.Contains(said, "--snapshot initial") && strings.Contains(said, "--snapshot none"); both != stopped {
				t.Errorf("init prints both answers: %t\n%s", both, said)
			}
			if stopped {
				o.withFiles(4, connector, worker, "run", "--admin-listen", "127.0.0.1:0")
				r = o.runDebezium(connector, worker, "--snapshot", "none")
			}
			r.await("the checkpoint", func(s admin.Status) bool { return s.Ready && s.Protection.Checkpoint == nil })
			o.debeziumRows(111, 10, 97)
			o.awaitConfirmed()
			r.stop()
			if said := o.withFiles(0, connector, worker, "init"); strings.Contains(said, "--snapshot") {
				t.Errorf("init asks although there is a checkpoint:\n%s", said)
			}
			r = o.runDebezium(connector, worker)
			r.awaitStream()
			r.stop()
			o.exec(`do $$ begin assert not exists (select from walpost.gap), 'a gap was opened'; end $$`)
			if n := len(o.read("order")); n != 20 {
				t.Errorf("%d records, want 20", n)
			}
		})
	}
}
