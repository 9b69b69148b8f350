package e2e

import (
	"maps"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// withCustomers creates a table with a row, and returns the keys of a connector that publishes it beside the outbox.
func (o *outbox) withCustomers(more ...string) map[string]string {
	o.t.Helper()
	o.exec(`create table customers (id int primary key); insert into customers values (1)`)
	testkit.CreateTopic(o.t, o.brokers, o.prefix+".public.customers", 1)
	keys := with("topic.prefix", o.prefix, "table.include.list", "public.out,public.customers", "transforms.outbox.predicate", "p", "predicates", "p",
		"predicates.p.type", topicNameMatches, "predicates.p.pattern", `.*\.out`, "key.converter", connectJSON, "value.converter", connectJSON)
	maps.Copy(keys, with(more...))
	return keys
}

const (
	topicNameMatches = "org.apache.kafka.connect.transforms.predicates.TopicNameMatches"
	connectJSON      = "org.apache.kafka.connect.json.JsonConverter"
)

// withFiles runs a command with a connector's files, and checks its exit code.
func (o *outbox) withFiles(code int, connector, worker string, args ...string) string {
	o.t.Helper()
	stdout, stderr, got := o.runPlain(append(args, "--debezium", connector, "--worker", worker)...)
	if got != code {
		o.t.Fatalf("%s: exit code %d, want %d\n%s%s", args, got, code, stdout, stderr)
	}
	return stdout + stderr
}

// TestGapBeyondTheOutbox checks that a lost slot's gap stays open only if the connector asks for more than the outbox.
func TestGapBeyondTheOutbox(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for name, test := range map[string]struct {
		keys []string
		open bool
	}{
		"another table":     {nil, true},
		"a heartbeat table": {[]string{"heartbeat.action.query", "update customers set id = id"}, false},
		"listed prefixes":   {[]string{"table.include.list", "public.out", "message.prefix.include.list", "orders"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := emptyConnectorOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
			connector, worker := o.connectorFiles(o.withCustomers(test.keys...))
			o.withFiles(0, connector, worker, "init")
			r := o.runDebezium(connector, worker)
			o.debeziumRows(1, 5, 3)
			o.awaitCount("order", 5)
			o.awaitConfirmed()
			r.stop()
			o.dropSlot()
			o.debeziumRows(6, 5, 3)
			if test.open {
				o.withFiles(3, connector, worker, "recover", "--offline")
				o.withFiles(0, connector, worker, "recover", "--give-up", "written again")
			} else {
				o.withFiles(0, connector, worker, "recover", "--offline")
			}
			if gaps, records := o.openGaps(), o.read("order"); len(gaps) > 0 || len(records) != 10 {
				t.Errorf("open gaps %v and %d records, want none and 10", gaps, len(records))
			}
		})
	}
}

// TestSnapshotBeyondTheOutbox checks that a snapshot that would omit rows is refused, until the hint is followed.
func TestSnapshotBeyondTheOutbox(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := emptyConnectorOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	o.debeziumRows(1, 5, 3)
	keys := o.withCustomers("snapshot.mode", "initial")
	connector, worker := o.connectorFiles(keys)
	const key = "snapshot.include.collection.list"
	for command, code := range map[string]int{"check": 3, "init": 4, "run": 4} {
		if said := o.withFiles(code, connector, worker, command); !strings.Contains(said, key) {
			t.Errorf("%s does not name the key: %s", command, said)
		}
	}
	if o.slots() > 0 {
		t.Error("a refusal has left a slot")
	}
	keys[key] = "public.out"
	connector, worker = o.connectorFiles(keys)
	o.withFiles(0, connector, worker, "init")
	r := o.runDebezium(connector, worker)
	o.awaitCount("order", 5)
	r.stop()
}

// TestTwoRouters follows the manual for a connector whose two routers have predicates.
func TestTwoRouters(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := emptyConnectorOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	o.debeziumTable("invoices", "json")
	o.createTopic("invoice")
	o.exec(`create publication ` + o.slot + ` for table out, invoices`)
	o.exec(`select pg_create_logical_replication_slot($1, 'pgoutput')`, o.slot)
	o.debeziumRows(1, 5, 3)
	o.exec(`insert into invoices (aggregatetype, aggregateid, payload) values ('invoice', 'a', '{}')`)

	second := o.slot + "_2"
	statement := manual.Read(t, "reference/debezium.md", "Two routers").Inline("pg_copy_logical_replication_slot")
	o.exec(strings.ReplaceAll(statement, "SLOT", o.slot))
	var relays []*relay
	for table, slot := range map[string]string{"out": o.slot, "invoices": second} {
		connector, worker := o.connectorFiles(with("slot.name", slot, "table.include.list", "public."+table, "transforms.outbox.predicate", "p",
			"predicates", "p", "predicates.p.type", topicNameMatches, "predicates.p.pattern", `.*\.`+table))
		o.withFiles(0, connector, worker, "init")
		r := o.takeover(connector, worker, "--settle", "0s")
		r.awaitStream()
		relays = append(relays, r)
	}
	o.awaitCount("invoice", 1)
	o.awaitCount("order", 5)
	for _, r := range relays {
		r.stop()
	}
	if orders, invoices, gaps := len(o.read("order")), len(o.read("invoice")), query[int](o, `select count(*) from walpost.gap`); orders != 5 || invoices != 1 || gaps > 0 {
		t.Errorf("%d orders, %d invoices and %d gaps, want 5, 1 and none", orders, invoices, gaps)
	}
}
