package routine

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// setup is a kind of installation. Each has the outbox table outbox_events, and the roles of docs/production.md.
type setup struct {
	name        string
	publication string
	partitioned bool
	retention   bool // the relay deletes expired rows
	// create creates the outbox and runs "walpost init". It may add to the installation's environment.
	create step
	// insert writes an event for each row of "changed", which has id, version, payload and at.
	insert string
	// seed writes the rows that the installation begins with, beside a live relay. It may be nil.
	seed step
}

var setups = []*setup{
	{
		name: "walpost", publication: "walpost", retention: true, create: createWalpostTable,
		insert: `insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at, created_at)
			select gen_random_uuid(), '{{aggregateType}}', id, version, 'Changed', payload, at, at from changed`,
	},
	{
		name: "connector", publication: "dbz_publication", create: createConnectorTable,
		insert: `insert into outbox_events (aggregatetype, aggregateid, type, payload) select '{{aggregateType}}', id, 'Changed', payload from changed;
			delete from outbox_events`,
	},
	{
		name: "partitioned", publication: "walpost", partitioned: true, retention: true, create: createPartitionedTable,
		insert: `insert into outbox_events (aggregate_type, aggregate_id, event_type, payload, created_at)
			select '{{aggregateType}}', id, 'Changed', payload, at from changed`,
		seed: steps(sql(`select emit({{day -20}})`, `select emit({{day -19}})`), expireRecords),
	},
}

// initAsOwner follows the three steps of docs/production.md.
func initAsOwner(t *testing.T, in *installation, flags ...string) {
	sql(`alter role shop_owner replication`)(t, in)
	in.runInit(t, "shop_owner", flags...)
	sql(`alter role shop_owner noreplication`)(t, in)
}

func createWalpostTable(t *testing.T, in *installation) {
	initAsOwner(t, in, "--create-table", "--grant-writer", "shop_app")
	sql(`grant insert (created_at) on outbox_events to shop_app`)(t, in) // the load backdates rows
}

func createPartitionedTable(t *testing.T, in *installation) {
	sql(`set role shop_owner;
		create table outbox_events (
			seq bigserial, event_id uuid not null default gen_random_uuid(), aggregate_type text not null, aggregate_id text not null,
			event_type text not null, payload jsonb not null, created_at timestamptz not null default now(),
			primary key (event_id, created_at)) partition by range (created_at);
		create table outbox_events_default partition of outbox_events default;
		create table {{partition -20}} partition of outbox_events {{bounds -20}};
		create table {{partition 0}} partition of outbox_events {{bounds 0}};
		create table {{partition 1}} partition of outbox_events {{bounds 1}};
		grant insert on outbox_events to shop_app;
		grant usage on sequence outbox_events_seq_seq to shop_app`)(t, in)
	initAsOwner(t, in)
}

// connectorFile leaves the password to postgres.dsn_file, because the relay reads a connector's file only at its start.
const connectorFile = `name=shop
connector.class=io.debezium.connector.postgresql.PostgresConnector
plugin.name=pgoutput
topic.prefix=shop
database.hostname=%s
database.port=%s
database.user=walpost_relay
database.dbname=shop
slot.name=%s
slot.failover=true
table.include.list=public.outbox_events
snapshot.mode=no_data
key.converter=org.apache.kafka.connect.storage.StringConverter
value.converter=org.apache.kafka.connect.storage.StringConverter
transforms=outbox
transforms.outbox.type=io.debezium.transforms.outbox.EventRouter
`

// createConnectorTable creates Debezium's usual table and its default publication.
func createConnectorTable(t *testing.T, in *installation) {
	sql(`set role shop_owner;
		create table outbox_events (
			id uuid primary key default gen_random_uuid(), aggregatetype text not null, aggregateid text not null,
			type text not null, payload jsonb, created_at timestamptz not null default now());
		grant insert, delete on outbox_events to shop_app`,
		`create publication dbz_publication for all tables`)(t, in)
	host, port, err := net.SplitHostPort(in.endpoint.Addr())
	must.OK(t, err)
	file := filepath.Join(in.dir, "connector.properties")
	must.OK(t, os.WriteFile(file, fmt.Appendf(nil, connectorFile, host, port, in.name), 0o600))
	in.env = append(in.env, "WALPOST_DEBEZIUM="+file)
	in.runInit(t, pgserver.Superuser)
}

// expireRecords deletes the records of all events so far, as the topic's retention does.
func expireRecords(t *testing.T, in *installation) {
	in.awaitEvents(t)
	in.awaitTwoChecks(t)
	in.kafka.deleteRecords(t, in.topic())
}
