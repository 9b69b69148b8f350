package e2e

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/debezium"
	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
)

// runRealDebezium starts one, and does not wait for its stream.
func (o *outbox) runRealDebezium(connector, dir, flush string) *debezium.Process {
	o.t.Helper()
	return o.startConnect(debezium.Options{
		Connector: readConnector(o.t, connector), Dir: dir, Worker: map[string]string{"offset.flush.interval.ms": flush},
	})
}

// startConnect starts a worker for the outbox's brokers.
func (o *outbox) startConnect(opt debezium.Options) *debezium.Process {
	o.t.Helper()
	opt.Brokers = o.brokers
	opt.Heap = "512m"
	opt.Log = o.t.Logf
	p, err := debezium.Start(testkit.Context(o.t), opt)
	var noJava *kafkaserver.NoJavaError
	var noJars *fetch.Error
	if errors.As(err, &noJava) || errors.As(err, &noJars) {
		testkit.Missing(o.t, "debezium", err)
	}
	must.OK(o.t, err)
	o.t.Cleanup(func() {
		if o.t.Failed() {
			o.t.Logf("log of Debezium:\n%s", p.LogTail())
		}
		if err := p.Close(); err != nil {
			o.t.Error(err)
		}
	})
	return p
}

func readConnector(t *testing.T, file string) (keys map[string]string) {
	t.Helper()
	data, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(data, &keys)
	}
	must.OK(t, err)
	return keys
}

// connectorFiles writes the connector's and the worker's file for a Debezium
// that relays this outbox, and gives their paths.
func (o *outbox) connectorFiles(more map[string]string) (connector, worker string) {
	o.t.Helper()
	config, err := pgx.ParseConfig(o.dsn)
	must.OK(o.t, err)
	keys := map[string]string{
		"name": "outbox", "connector.class": "io.debezium.connector.postgresql.PostgresConnector", "topic.prefix": "app",
		"plugin.name": "pgoutput", "slot.name": o.slot, "publication.name": o.slot, "publication.autocreate.mode": "disabled",
		"database.hostname": config.Host, "database.port": itoaAny(int(config.Port)), "database.user": config.User, "database.dbname": config.Database,
		"snapshot.mode": "no_data", "table.include.list": o.table, "transforms": "outbox",
		"transforms.outbox.type":                    "io.debezium.transforms.outbox.EventRouter",
		"transforms.outbox.route.topic.replacement": o.prefix + ".${routedByValue}",
	}
	for k, v := range more {
		keys[k] = v
	}
	data, err := json.Marshal(keys)
	must.OK(o.t, err)
	dir := o.t.TempDir()
	connector, worker = filepath.Join(dir, "connector.json"), filepath.Join(dir, "worker.properties")
	const converter = "org.apache.kafka.connect.storage.StringConverter"
	properties := "bootstrap.servers=" + strings.Join(o.brokers, ",") + "\nkey.converter=" + converter + "\nvalue.converter=" + converter + "\n"
	for path, content := range map[string][]byte{connector: data, worker: []byte(properties)} {
		must.OK(o.t, os.WriteFile(path, content, 0o600))
	}
	return connector, worker
}

func itoaAny(n int) string {
	data, _ := json.Marshal(n)
	return string(data)
}

// takeover starts "walpost debezium takeover", and debezium "run --debezium".
func (o *outbox) takeover(connector, worker string, flags ...string) *relay {
	o.t.Helper()
	return o.startDebezium([]string{"debezium", "takeover", connector, "--worker", worker}, flags)
}

func (o *outbox) runDebezium(connector, worker string, flags ...string) *relay {
	o.t.Helper()
	return o.startDebezium([]string{"run", "--debezium", connector, "--worker", worker}, flags)
}

func (o *outbox) startDebezium(args, flags []string) *relay {
	o.t.Helper()
	args = append(args, "--admin-listen", "127.0.0.1:0", "--log-format", "json")
	return o.startArgs(nil, append(args, flags...)...)
}

// debeziumRows writes rows n0 … n0+count-1, each with the next of the keys, in
// transactions of 100.
func (o *outbox) debeziumRows(n0, count, keys int) {
	o.t.Helper()
	for n := n0; n < n0+count; n += 100 {
		o.exec(`insert into `+o.table+` (aggregatetype, aggregateid, type, payload)
			select 'order', (n % $1)::text, 'Created', json_build_object('n', n, 'pad', repeat('x', 100)) from generate_series($2::int, $3::int) n`,
			keys, n, min(n+100, n0+count)-1)
	}
}

// publishAs writes what Debezium would write of an aggregate type's rows first
// … last.
func (o *outbox) publishAs(aggregateType string, first, last int) {
	o.t.Helper()
	found, err := o.db.Query(o.t.Context(), `select id::text, aggregateid, payload::text from `+o.table+`
		where aggregatetype = $1 and (payload->>'n')::int between $2 and $3 order by (payload->>'n')::int`, aggregateType, first, last)
	must.OK(o.t, err)
	var messages []kafka.Message
	var id, key, payload string
	if _, err := pgx.ForEachRow(found, []any{&id, &key, &payload}, func() error {
		messages = append(messages, kafka.Message{Key: []byte(key), Value: []byte(payload), Headers: []kafka.Header{{Key: "id", Value: []byte(id)}}})
		return nil
	}); err != nil {
		o.t.Fatal(err)
	}
	transport := &kafka.Transport{}
	defer transport.CloseIdleConnections()
	w := &kafka.Writer{
		Addr: kafka.TCP(o.brokers...), Topic: o.topic(aggregateType), Transport: transport,
		Balancer: kafka.Murmur2Balancer{}, RequiredAcks: kafka.RequireAll, BatchTimeout: 10 * time.Millisecond, BatchSize: 500,
	}
	must.OK(o.t, w.WriteMessages(o.t.Context(), messages...))
	must.OK(o.t, w.Close())
}

// emptyConnectorOutbox has a Debezium table with a topic, and neither publication
// nor slot; the connector is told to make them.
func emptyConnectorOutbox(t *testing.T, dsn string) *outbox {
	t.Helper()
	o := bareOutbox(t, dsn, testkit.Kafka(t).Addr())
	o.table = "public.out"
	o.debeziumTable("out", "json")
	o.createTopic("order")
	return o
}

// with is what a connector has that makes what is missing.
func with(more ...string) map[string]string {
	keys := map[string]string{"publication.autocreate.mode": "filtered"}
	for i := 0; i < len(more); i += 2 {
		keys[more[i]] = more[i+1]
	}
	return keys
}

// debeziumTable makes a table of Debezium's columns with that type of payload,
// without the guard against everything but inserts.
func (o *outbox) debeziumTable(name, payload string) {
	o.t.Helper()
	o.exec(`create table ` + name + ` (id uuid primary key default gen_random_uuid(), aggregatetype text, aggregateid text, type text, payload ` + payload + `)`)
}

// debezium writes rows into such a table, one for each n, in one statement.
func (o *outbox) debezium(q querier, table, aggregateID string, n ...int) {
	o.t.Helper()
	_, err := q.Exec(o.t.Context(), `insert into `+table+` (aggregatetype, aggregateid, type, payload)
		select 'order', $1, 'Created', json_build_object('n', n) from unnest($2::int[]) with ordinality as rows (n, i) order by i`, aggregateID, n)
	must.OK(o.t, err)
}

// bareDebezium is an outbox of a Debezium table named out, published and ready.
func bareDebezium(t *testing.T, dsn string) *outbox {
	t.Helper()
	o := bareOutbox(t, dsn, testkit.Kafka(t).Addr())
	o.table = "public.out"
	o.debeziumTable("out", "json")
	o.must("init")
	return o
}

// connectorOutbox has a table and a publication for a connector, rows, a topic,
// and no slot.
func connectorOutbox(t *testing.T, rows int) *outbox {
	t.Helper()
	o := bareDebezium(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	o.dropSlot()
	o.exec(`delete from walpost.checkpoint`) // it was never there
	o.createTopic("order")
	if rows > 0 {
		o.debeziumRows(1, rows, 97)
	}
	return o
}
