package e2e

import (
	"fmt"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestTablesAddedLate runs init for a connector whose relay has worked without walpost's tables. That opens no gap,
// raises no question, and publishes no old row.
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
			if _, stderr, code := o.runPlain("init", "--debezium", connector, "--worker", worker); code != 0 {
				t.Fatalf("init: exit %d\n%s", code, stderr)
			}
			if stopped {
				r = o.runDebezium(connector, worker)
			}
			r.await("the checkpoint", func(s admin.Status) bool { return s.Ready && s.Protection.Checkpoint == nil })
			o.debeziumRows(111, 10, 97)
			o.awaitConfirmed()
			r.stop()
			o.exec(`do $$ begin assert not exists (select from walpost.gap), 'a gap was opened'; end $$`)
			if n := len(o.read("order")); n != 20 {
				t.Errorf("%d records, want 20", n)
			}
		})
	}
}
