package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/command/comparecmd"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/registry"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// liveConnector is a corpus whose connector runs in a real Debezium.
type liveConnector struct {
	t      *testing.T
	binary string
	peer   *peer
	db     *database
	config map[string]string
}

// comparing is a running "walpost debezium compare".
type comparing struct {
	*exec.Cmd
	stdout, stderr bytes.Buffer
}

// TestCompareCommand runs "walpost debezium compare" beside one Kafka Connect worker.
func TestCompareCommand(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	testkit.DependOn(t, "../..")
	binary := testkit.Program(t, "cmd/walpost")
	s, err := startServers(t.Context(), 0, 1, t.Logf)
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, s.close()) })
	p, err := startPeer(t.Context(), s, s.lanes[0], &options{}, t.TempDir())
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, p.close(context.Background())) })
	run := func(name, corpusName string, test func(*liveConnector, *corpus)) {
		t.Run(name, func(t *testing.T) {
			c, err := loadFile(filepath.Join("testdata", corpusName+fileExt))
			must.OK(t, err)
			l := &liveConnector{t: t, binary: binary, peer: p}
			l.create(c)
			test(l, c)
		})
	}
	run("drift", "partition-integer", testDrift)
	run("envelope name", "envelope-json-schemas", testEnvelopeName)
	run("array members", "expand-json-plain", testArrayMembers)
	run("array schemas", "expand-json-schemas", testArraySchemas)
	run("migration", "default-string", testDropNotNull)
	run("slot", "default-string", testSlotCopy)
	for _, name := range []string{
		"avro-expand-evolution", "avro-key-and-value", "avro-headers", "avro-binary-delegate", "avro-envelope", "json-ext",
		"expand-json-schemas", "envelope-json-plain", "heartbeat-table-dropped", "key-null-json-plain", "headers-typed-json",
		"bytea-byte-array-converter", "chain-filter-after", "chain-headers", "chain-regex-router", "operations",
		"partition-integer", "timestamp-micro", "tombstone-on-empty", "transaction-metadata",
	} {
		run(name, name, testNoFalseAlarm)
	}
	run("memory", "default-string", testMemory)
}

func testNoFalseAlarm(l *liveConnector, c *corpus) {
	events := int64(len(slices.DeleteFunc(slices.Clone(c.records), func(r record) bool { return r.id() == "" })))
	events = cmp.Or(events, int64(len(c.records)))
	command := l.compare(events)
	l.awaitCopies(1)
	l.execute(c.rows)
	if got := l.wait(command, 0); got.Equal+got.Varied+got.Unpublished != events {
		l.t.Errorf("got %+v, want %d events", got, events)
	}
}

// insert writes 50 events. The payload is a format in which %s stands for a name that differs in each row.
func (l *liveConnector) insert(aggregateType, payload string) {
	l.execute(`insert into outboxevent (id, aggregatetype, aggregateid, type, payload)
		select gen_random_uuid(), '` + aggregateType + `', n, 'Placed', format('` + payload + `', left(md5(n::text), 5))::json from generate_series(1, 50) n`)
}

// expectVariation checks that the true file passes with one kind of note.
func (l *liveConnector) expectVariation(kind, payload string) {
	command := l.compare(50)
	l.awaitCopies(1)
	l.insert("Order", payload)
	if got := l.wait(command, 0); got.Compared != 50 || got.Varied == 0 || len(got.Notes) != 1 || got.Notes[0].Kind != kind {
		l.t.Errorf("want only the note %q, got %s", kind, &command.stdout)
	}
}

// testEnvelopeName compares from a later slot, so that Debezium's first event is not the comparison's.
func testEnvelopeName(l *liveConnector, _ *corpus) {
	l.insert("Invoice", "{}")
	l.execute("select pg_create_logical_replication_slot('later', 'pgoutput')")
	l.config["slot.name"] = "later"
	l.expectVariation("envelope_name", "{}")
}

func testArrayMembers(l *liveConnector, _ *corpus) {
	l.expectVariation("nested_members", `{"items": [{"attrs": {"%s": "x"}}, {"attrs": {}}]}`)
}

func testArraySchemas(l *liveConnector, _ *corpus) {
	l.expectVariation("member_order", `{"items": [{"sku": 1, "quantity": 1}, {"sku": 2, "%s": true, "quantity": 2}]}`)
}

// testDropNotNull alters the table after the command has built its first records.
func testDropNotNull(l *liveConnector, _ *corpus) {
	l.execute("alter table outboxevent alter payload set not null")
	command := l.compare(51)
	l.awaitCopies(1)
	l.insert("Order", "{}")
	end, err := l.db.end(l.t.Context())
	must.OK(l.t, err)
	l.await(`select exists (select from pg_stat_replication where application_name = 'walpost-compare' and write_lsn >= $1::text::pg_lsn)`, end)
	l.execute(`alter table outboxevent alter payload drop not null;
		insert into outboxevent values (gen_random_uuid(), 'Order', '1', 'Deleted', null)`)
	if got := l.wait(command, 0); got.Equal != 51 {
		l.t.Errorf("got %+v, want 51 equal records", got)
	}
}

func testDrift(l *liveConnector, c *corpus) {
	const router = "transforms.outbox."
	l.execute("alter table outboxevent add at timestamp default now() - interval '1 minute'")
	schemas := registry.Start(nil)
	defer schemas.Close()
	commands := map[string]*comparing{
		"topic":     l.compare(6, router+"route.topic.replacement", "elsewhere"),
		"partition": l.compare(6, router+"table.fields.additional.placement", "type:header"),
		"key":       l.compare(6, router+"table.field.event.key", "type"),
		"value":     l.compare(6, "value.converter", "org.apache.kafka.connect.json.JsonConverter"),
		"header":    l.compare(6, router+"table.fields.additional.placement", "part:partition"),
		"timestamp": l.compare(6, router+"table.field.event.timestamp", "at"),
		"absent":    l.compare(1, router+"table.field.event.id", "type"),
		"dropped":   l.compare(6, "transforms", "outbox,f", "transforms.f.type", "org.apache.kafka.connect.transforms.Filter"),
		"rejected":  l.compare(6, "value.converter", "io.confluent.connect.avro.AvroConverter", "value.converter.schema.registry.url", schemas.URL),
	}
	l.awaitCopies(len(commands))
	l.execute(c.rows)
	for kind, command := range commands {
		if got := l.wait(command, 3); len(got.Differences) != 1 || got.Differences[0].Kind != kind {
			l.t.Errorf("want only the difference %q, got %s", kind, &command.stdout)
		}
	}
	if got := schemas.Schemas(); len(got) > 0 {
		l.t.Errorf("the comparison has registered %v", got)
	}
}

func testSlotCopy(l *liveConnector, c *corpus) {
	l.execute("create role plain login; select pg_create_logical_replication_slot('other_plugin', 'test_decoding')")
	l.wait(l.compare(1, "slot.name", "missing"), 2)
	l.wait(l.compare(1, "slot.name", "other_plugin"), 2)
	l.wait(l.compare(1, "database.user", "plain"), 2)

	idle := l.compare(1)
	l.awaitCopies(1)
	must.OK(l.t, idle.Process.Signal(os.Interrupt))
	l.wait(idle, 3)
	l.awaitCopies(0)

	defer l.execute("alter system reset synchronous_standby_names; select pg_reload_conf()")
	for standbys, confirms := range map[string]bool{"replica": true, "*": false} {
		l.execute("set synchronous_commit = local; alter system set synchronous_standby_names = '" + standbys + "'; select pg_reload_conf()")
		l.await("select current_setting('synchronous_standby_names') = $1", standbys)
		command := l.compare(1000)
		l.awaitCopies(1)
		l.execute("delete from outboxevent;" + c.rows)
		end, err := l.db.end(l.t.Context())
		must.OK(l.t, err)
		l.await(`select write_lsn >= $1::text::pg_lsn and case when $2 then flush_lsn = write_lsn else flush_lsn is null end
			from pg_stat_replication where application_name = 'walpost-compare'`, end, confirms)
		must.OK(l.t, command.Process.Kill())
		l.wait(command, -1)
		l.awaitCopies(0)
	}
}

func testMemory(l *liveConnector, _ *corpus) {
	command := l.compare(100_000)
	l.awaitCopies(1)
	l.execute(`insert into outboxevent (id, aggregatetype, aggregateid, type, payload)
		select gen_random_uuid(), 'Order', n % 1000, 'Placed', to_jsonb(repeat(md5(n::text), 32)) from generate_series(1, 100000) n`)
	got := l.wait(command, 0)
	peak := command.ProcessState.SysUsage().(*syscall.Rusage).Maxrss >> 10
	l.t.Logf("peak memory: %d MiB", peak)
	if got.Equal != 100_000 || peak > 128 {
		l.t.Errorf("got %+v in %d MiB, want 100,000 equal records within 128 MiB", got, peak)
	}
}

// create starts the connector on a new database and empty topics.
func (l *liveConnector) create(c *corpus) {
	t := l.t
	must.OK(t, l.peer.lane.clear(t.Context()))
	var err error
	l.db, err = l.peer.servers.newDatabase(t.Context())
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, l.db.drop(context.Background())) })
	l.execute(c.table)
	schemas := registry.Start(c.outcome.Registry)
	t.Cleanup(schemas.Close)
	l.config = located(l.db.rewritten(c.connector.Config), schemas)
	must.OK(t, l.peer.process.CreateConnector(t.Context(), l.db.name, l.config))
	t.Cleanup(func() { must.OK(t, l.peer.process.DeleteConnector(context.Background(), l.db.name)) })
	must.OK(t, testkit.AwaitFor(t.Context(), patience, 100*time.Millisecond, "Debezium to stream", func() (bool, error) {
		return l.db.streaming(t.Context())
	}))
}

func (l *liveConnector) execute(script string) {
	l.t.Helper()
	must.OK(l.t, l.db.execute(l.t.Context(), script))
}

func (l *liveConnector) await(query string, args ...any) {
	l.t.Helper()
	must.OK(l.t, testkit.AwaitFor(l.t.Context(), time.Minute, 100*time.Millisecond, query, func() (bool, error) {
		return l.db.is(l.t.Context(), query, args...)
	}))
}

func (l *liveConnector) awaitCopies(n int) {
	l.t.Helper()
	l.await("select count(confirmed_flush_lsn) = $1 from pg_replication_slots where starts_with(slot_name, 'walpost')", n)
}

// compare starts the command with a file in which some keys have other values.
func (l *liveConnector) compare(events int64, keysAndValues ...string) *comparing {
	changed := maps.Clone(l.config)
	for pair := range slices.Chunk(keysAndValues, 2) {
		changed[pair[0]] = pair[1]
	}
	content, err := json.Marshal(connectorFile{l.db.name, changed})
	must.OK(l.t, err)
	file := filepath.Join(l.t.TempDir(), "connector.json")
	must.OK(l.t, os.WriteFile(file, content, 0o600))
	wait := time.Minute + time.Duration(events)*3*time.Millisecond
	c := &comparing{Cmd: exec.CommandContext(l.t.Context(), l.binary, "debezium", "compare", file, "-o", "json",
		"--events", fmt.Sprint(events), "--wait", wait.String(), "--brokers", l.peer.lane.brokers()[0],
		"--debezium-java-version", fmt.Sprint(l.peer.java), reproduce)}
	c.Env = proc.Env()
	c.Stdout = &c.stdout
	c.Stderr = &c.stderr
	must.OK(l.t, c.Start())
	l.t.Cleanup(func() {
		_ = c.Wait() // the test has checked the exit code, unless it failed earlier
		l.t.Logf("%q: %s\n%s", keysAndValues, cli.SingleSpaced(c.stdout.String()), &c.stderr)
	})
	return c
}

// wait checks the command's exit code and returns its result.
func (l *liveConnector) wait(c *comparing, code int) (result comparecmd.Result) {
	l.t.Helper()
	if err := c.Wait(); c.ProcessState.ExitCode() != code {
		l.t.Errorf("got %v, want exit code %d: %s", err, code, &c.stderr)
	}
	if code == 0 || code == 3 {
		must.OK(l.t, json.Unmarshal(c.stdout.Bytes(), &result))
	}
	return result
}
