package e2e

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit"
)

// tenants is a database with an outbox in each schema tenant_*. Events are numbered across all of them.
type tenants struct {
	*outbox
	events int
}

func newTenants(t *testing.T, major int) *tenants {
	o := &tenants{outbox: bareOutbox(t, testkit.Postgres(t, major).NewDB(t), testkit.Kafka(t).Addr())}
	o.createTopic("order")
	o.create("tenant_a")
	return o
}

func (o *tenants) create(schema string) {
	o.t.Helper()
	o.exec("create schema " + schema)
	o.debeziumTable(schema+".outbox", "json")
}

// write inserts three events, whose key is the schema.
func (o *tenants) write(schema string) {
	o.t.Helper()
	o.debezium(o.db, schema+".outbox", schema, o.events+1, o.events+2, o.events+3)
	o.events += 3
}

// arrived waits for all events, and checks that each came once and in its key's order.
func (o *tenants) arrived(r *relay) {
	o.t.Helper()
	o.awaitCount("order", o.events)
	r.awaitReady()
	o.awaitConfirmed()
	o.noRepeats("order", o.events)
}

func (o *tenants) gaps() int {
	return query[int](o.outbox, `select count(*) from walpost.gap`)
}

// connector returns the flags for a connector's file that selects the tenants.
func (o *tenants) connector(mode string, more ...string) []string {
	connector, worker := o.connectorFiles(with(append([]string{"publication.autocreate.mode", mode, "table.include.list", `tenant_.*\.outbox`}, more...)...))
	return []string{"--debezium", connector, "--worker", worker}
}

// narrowed returns the flags for a connector whose publication lists its tables, even in the mode all_tables.
func (o *tenants) narrowed(mode string, more ...string) []string {
	return o.connector(mode, append(more, "transforms.outbox.table.op.invalid.behavior", "fatal")...)
}

// own returns the flags for walpost's own settings.
func (o *tenants) own() []string {
	o.table = "tenant_*.outbox"
	return o.flags()
}

func (o *tenants) command(want int, flags []string, args ...string) string {
	o.t.Helper()
	stdout, stderr, code := o.runPlain(append(args, flags...)...)
	if code != want {
		o.t.Fatalf("%s: exit code %d, want %d\n%s%s", args[0], code, want, stdout, stderr)
	}
	return stdout + stderr
}

func (o *tenants) relay(flags []string) *relay {
	o.t.Helper()
	r := o.startDebezium([]string{"run", "--poll-interval", "1s"}, flags)
	r.awaitStream()
	return r
}
