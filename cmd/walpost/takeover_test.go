package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/slot"
)

var updatePlans = flag.Bool("update-plans", false, "write testdata/takeover/*.golden")

func TestTakeoverUsage(t *testing.T) {
	t.Parallel()
	file := takeoverFile(t)
	once := takeoverFile(t, "snapshot.mode", "initial_only")
	worker := workerFile(t, stringConverters)
	for name, test := range map[string]struct {
		args []string
		want string
	}{
		"no file":         {nil, "error: walpost debezium takeover takes one file, got 0 arguments\n"},
		"two places":      {[]string{file, "--offset-file=a", "--offset-topic=b"}, "error: --offset-file and --offset-topic are both set\n"},
		"stdout":          {[]string{file, "--worker", worker, "--sink=stdout"}, "error: takeover would take the slot from Debezium but only print its events, because of --sink stdout\n"},
		"a snapshot only": {[]string{once, "--worker", worker}, "error: " + once + ": snapshot.mode=initial_only: this connector does not stream, so there is nothing to take over\n"},
		"negative":        {[]string{file, "--wait=-1s"}, "error: --wait and --settle must not be negative\n"},
		"no converter":    {[]string{file, "--plan"}, "key.converter: "},
	} {
		got := execute(t, []string{"DB_PASSWORD=x"}, append([]string{"debezium", "takeover"}, test.args...)...)
		if got.code != 2 || got.stdout != "" || !strings.Contains(got.stderr, test.want) || !strings.Contains(got.stderr, "\nhint: ") {
			t.Errorf("%s: got %+v, want 2, %q", name, got, test.want)
		}
	}
}

// javaOffsets is what a standalone worker writes: a serialized
// HashMap<byte[], byte[]>.
func javaOffsets(pairs ...string) []byte {
	b := []byte("\xac\xed\x00\x05sr\x00\x11java.util.HashMap\x05\x07\xda\xc1\xc3\x16\x60\xd1\x03\x00\x02F\x00\x0aloadFactorI\x00\x09thresholdxp" +
		"?@\x00\x00\x00\x00\x00\x0cw\x08\x00\x00\x00\x10")
	b = binary.BigEndian.AppendUint32(b, uint32(len(pairs)/2))
	class := "r\x00\x02[B\xac\xf3\x17\xf8\x06\x08\x54\xe0\x02\x00\x00xp"
	for _, text := range pairs {
		b = append(b, "u"+class...)
		b = binary.BigEndian.AppendUint32(b, uint32(len(text)))
		b = append(b, text...)
		class = "q\x00\x7e\x00\x02" // a reference to it
	}
	return append(b, 'x')
}

// planRig is a server with a database in which Debezium relays.
type planRig struct {
	t    *testing.T
	conn *pgx.Conn
	cfg  *pgx.ConnConfig
}

func newPlanRig(t *testing.T) *planRig {
	t.Helper()
	srv := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true, Settings: map[string]string{"max_prepared_transactions": "2"}})
	r := &planRig{t: t}
	var err error
	if r.cfg, err = pg.ParseDSN(srv.DSN("postgres")); err != nil {
		t.Fatal(err)
	}
	if r.conn, err = pgx.ConnectConfig(t.Context(), r.cfg); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.conn.Close(context.Background()) })
	r.exec("create table outbox (id uuid primary key default gen_random_uuid(), aggregatetype text, aggregateid text, type text, payload text)",
		"create table other (id int primary key)")
	return r
}

func (r *planRig) exec(statements ...string) {
	r.t.Helper()
	for _, s := range statements {
		testkit.ExecOn(r.t, r.conn, s)
	}
}

// slot makes a slot with a publication of the same name, and one row after it.
func (r *planRig) slot(name, publication string) {
	r.t.Helper()
	r.exec(publication, "select pg_create_logical_replication_slot('"+name+"', 'pgoutput')",
		"insert into outbox (aggregatetype, aggregateid, payload) values ('order', '1', '{}')")
}

func (r *planRig) confirmed(name string) pglogrepl.LSN {
	r.t.Helper()
	var text string
	must.OK(r.t, r.conn.QueryRow(r.t.Context(), "select confirmed_flush_lsn::text from pg_replication_slots where slot_name = $1", name).Scan(&text))
	at, err := pglogrepl.ParseLSN(text)
	must.OK(r.t, err)
	return at
}

// hold streams from a slot as Debezium does, until stop has returned.
func (r *planRig) hold(name string) (stop func()) {
	r.t.Helper()
	cfg := pg.ReplicationConfig(r.cfg, "Debezium Streaming")
	cfg.RuntimeParams["wal_sender_timeout"] = "0" // this client answers no keepalives
	conn, err := pg.ConnectReplication(r.t.Context(), cfg)
	must.OK(r.t, err)
	r.t.Cleanup(func() { _ = conn.Close(context.Background()) })
	must.OK(r.t, pglogrepl.StartReplication(r.t.Context(), conn, name, 0, pglogrepl.StartReplicationOptions{
		PluginArgs: []string{"proto_version '1'", "publication_names '" + name + "'"},
	}))
	return func() {
		_ = conn.Close(context.Background())
		testkit.Await(r.t, "a slot that is free", func() bool {
			var active bool
			err := r.conn.QueryRow(r.t.Context(), "select active from pg_replication_slots where slot_name = $1", name).Scan(&active)
			return err == nil && !active
		})
	}
}

// takeoverFile writes a connector's file; more is key, value, key, value….
func takeoverFile(t *testing.T, more ...string) string {
	t.Helper()
	connector := map[string]string{
		"name": "orders", "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
		"topic.prefix": "app", "plugin.name": "pgoutput", "slot.name": "outbox", "database.hostname": "db", "database.dbname": "shop",
		"database.user": "u", "publication.autocreate.mode": "disabled", "snapshot.mode": "no_data", "table.include.list": "public.outbox",
		"transforms": "outbox", "transforms.outbox.type": "io.debezium.transforms.outbox.EventRouter",
	}
	for i := 0; i < len(more); i += 2 {
		connector[more[i]] = more[i+1]
	}
	data, err := json.Marshal(connector)
	must.OK(t, err)
	file := filepath.Join(t.TempDir(), "connector.json")
	must.OK(t, os.WriteFile(file, data, 0o600))
	return file
}

// connector writes a connector's file for the slot and gives the flags of
// takeover --plan.
func (r *planRig) connector(name string, more ...string) []string {
	r.t.Helper()
	file := takeoverFile(r.t, append([]string{
		"slot.name", name, "publication.name", name, "database.hostname", r.cfg.Host, "database.port", fmt.Sprint(r.cfg.Port),
		"database.user", r.cfg.User, "database.dbname", r.cfg.Database,
	}, more...)...)
	worker := workerFile(r.t, strings.Replace(stringConverters, "kafka:9092", "127.0.0.1:1", 1)) // the plan tries to compare
	return []string{"debezium", "takeover", file, "--plan", "--worker", worker}
}

var variablePlan = regexp.MustCompile(`\b0/[0-9A-F]+|PID \d+|from 127\.0\.0\.1|retained [0-9.]+ [KM]?B|[0-9.]+ [KM]?B of WAL|20\d\d-\d\d-\d\dT[\d:]+Z|/\S*/(connector\.json|worker\.properties|offsets\.dat)`)

// steady replaces what differs from run to run.
func steady(s string) string {
	return variablePlan.ReplaceAllStringFunc(s, func(m string) string {
		switch {
		case strings.HasPrefix(m, "0/"):
			return "0/N"
		case strings.HasPrefix(m, "PID"):
			return "PID N"
		case strings.HasPrefix(m, "from"):
			return "from ADDR"
		case strings.HasPrefix(m, "retained"):
			return "retained N"
		case strings.HasSuffix(m, "of WAL"):
			return "N of WAL"
		case strings.HasSuffix(m, "Z"):
			return "TIME"
		}
		return filepath.Base(m)
	})
}

func TestTakeoverPlan(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	r := newPlanRig(t)
	const ofOutbox = " for table outbox with (publish = 'insert')"
	r.slot("held", "create publication held"+ofOutbox)
	r.hold("held")
	r.slot("free", "create publication free"+ofOutbox)
	r.slot("lacks", "create publication lacks for table other")
	r.slot("other_db", "create publication other_db"+ofOutbox)
	r.exec("create publication twophase"+ofOutbox, "select pg_create_logical_replication_slot('twophase', 'pgoutput', false, true)",
		"create publication missing"+ofOutbox, "select pg_create_logical_replication_slot('nopub', 'pgoutput')",
		"select pg_create_logical_replication_slot('decoding', 'test_decoding')")

	at := uint64(r.confirmed("free"))
	offsets := func(value string) string {
		file := filepath.Join(t.TempDir(), "offsets.dat")
		must.OK(t, os.WriteFile(file, javaOffsets(`["orders",{"server":"app"}]`, value), 0o600))
		return "--offset-file=" + file
	}
	ahead := offsets(fmt.Sprintf(`{"lsn_proc":%d,"lsn_commit":%d,"lsn":%d}`, at+64, at, at+64))
	behind := offsets(fmt.Sprintf(`{"lsn_proc":%d,"lsn_commit":%d,"lsn":%d}`, at-64, at-128, at-64))
	snapshot := offsets(fmt.Sprintf(`{"lsn_proc":%d,"snapshot":"INITIAL","snapshot_completed":false,"lsn":%d}`, at-64, at-64))
	incremental := offsets(fmt.Sprintf(`{"lsn_proc":%d,"lsn_commit":%d,"lsn":%d,"incremental_snapshot_collections":"[{}]"}`, at, at, at))

	tests := []struct {
		name string
		code int
		args []string
	}{
		{"held", 3, r.connector("held", "publication.autocreate.mode", "filtered")},
		{"held-terminate", 3, append(r.connector("held"), "--terminate")},
		{"drop-on-stop", 3, r.connector("held", "slot.drop.on.stop", "true")},
		{"drop-on-stop-terminate", 4, append(r.connector("held", "slot.drop.on.stop", "true"), "--terminate")},
		{"drop-on-stop-copy", 3, append(r.connector("held", "slot.drop.on.stop", "true"), "--slot=free")},
		{"flags", 3, append(r.connector("free"), behind, "--debezium-version=2.1", "--trace-column=type", "--topics-allow=outbox.*",
			"--topics-allow=other", "--topics-create=false", "--wait=5m", "--dsn", r.cfg.ConnString())},
		{"free-unprotected", 3, append(r.connector("free"), ahead)},
		{"missing", 4, r.connector("missing", "slot.drop.on.stop", "true")},
		{"twophase", 4, r.connector("twophase")},
		{"nopub", 4, r.connector("nopub")},
		{"decoding", 4, r.connector("decoding")},
		{"timestamp", 2, r.connector("free", "transforms.outbox.table.field.event.timestamp", "type")},
		{"lacks", 3, r.connector("lacks", "publication.autocreate.mode", "filtered")},
		{"snapshot", 4, append(r.connector("free"), snapshot)},
		{"snapshot-initial", 3, append(r.connector("free"), snapshot, "--snapshot=initial")},
		{"snapshot-none", 3, append(r.connector("free"), snapshot, "--snapshot=none")},
		// From here on with the checkpoint tables.
		{"free", 0, append(r.connector("free"), ahead)},
		{"another-slot", 0, append(r.connector("missing"), ahead, "--slot=free", "--publication=free")},
		{"behind", 3, append(r.connector("free"), behind)},
		{"incremental", 4, append(r.connector("free"), incremental)},
		{"unread", 0, append(r.connector("free"), "--offset-file=/nowhere/offsets.dat")},
		{"unread-initial", 4, append(r.connector("free", "snapshot.mode", "initial"), "--offset-file=/nowhere/offsets.dat")},
		{"nothing-stored", 4, append(r.connector("free", "snapshot.mode", "initial", "name", "renamed", "topic.prefix", "other"), ahead)},
	}
	for _, test := range tests {
		if test.name == "free" {
			r.exec(`create schema walpost`)
			r.exec(checkpoint.Statements()...)
		}
		before := r.confirmed("free")
		got := execute(t, nil, test.args...)
		notCompared := regexp.MustCompile(`note: .*"walpost debezium compare .*\n`)
		if (got.code == 0 || got.code == 3) && !notCompared.MatchString(got.stderr) {
			t.Errorf("%s: without Kafka, the plan must name the comparison: %s", test.name, got.stderr)
		}
		got.stderr = notCompared.ReplaceAllString(got.stderr, "")
		if got.code != test.code {
			t.Errorf("%s: exit code %d, want %d", test.name, got.code, test.code)
		}
		if now := r.confirmed("free"); now != before {
			t.Errorf("%s: the slot moved from %s to %s", test.name, before, now)
		}
		text := steady("exit code " + fmt.Sprint(got.code) + "\n" + got.stdout + "--- stderr\n" + got.stderr)
		golden := filepath.Join("testdata", "takeover", test.name+".golden")
		if *updatePlans {
			must.OK(t, os.WriteFile(golden, []byte(text), 0o644))
		}
		want, err := os.ReadFile(golden)
		must.OK(t, err)
		if diff := cmp.Diff(string(want), text); diff != "" {
			t.Errorf("%s: the plan differs (-want +got):\n%s", test.name, diff)
		}
	}

	got := execute(t, nil, append(r.connector("held"), "-o", "json")...)
	var report map[string]any
	must.OK(t, json.NewDecoder(bytes.NewReader([]byte(got.stdout))).Decode(&report))
	slot, stored := report["slot"].(map[string]any), report["stored_offset"].(map[string]any)
	if report["result"] != "possible" || slot["holder_application"] != "Debezium Streaming" || slot["active_pid"] == nil ||
		slot["first_unconfirmed_at"] != nil || stored["state"] != "unknown" || stored["place"] != nil || len(report["steps"].([]any)) < 5 {
		t.Errorf("got %s", got.stdout)
	}
	if slot["lag_bytes"] == nil {
		t.Errorf("lag_bytes is missing: %s", got.stdout)
	}
}

// TestConvertedFileSelectsTheSameTables: where the connector runs, its converted file does.
func TestConvertedFileSelectsTheSameTables(t *testing.T) {
	t.Parallel()
	r := newPlanRig(t)
	r.exec("create schema walpost")
	r.exec(checkpoint.Statements()...)
	r.slot("all_of_them", "create publication all_of_them for all tables")
	predicate := []string{
		"transforms.outbox.predicate", "p", "predicates", "p", "predicates.p.type", "org.apache.kafka.connect.transforms.predicates.TopicNameMatches",
		"predicates.p.pattern", `app\.public\.outbox`,
	}
	for name, more := range map[string][]string{
		"one beside the outbox": append([]string{"table.include.list", "public.outbox,public.other"}, predicate...),
		"excluded":              {"table.include.list", "", "table.exclude.list", "public.other"},
		"all":                   append([]string{"table.include.list", ""}, predicate...),
	} {
		args := r.connector("all_of_them", more...)
		got := execute(t, nil, append([]string{"debezium", "convert"}, args[2], args[4], args[5])...)
		if got.code != 0 {
			t.Fatalf("%s: got %+v", name, got)
		}
		file := filepath.Join(t.TempDir(), "walpost.yaml")
		must.OK(t, os.WriteFile(file, []byte(got.stdout), 0o600))
		if got := execute(t, nil, "peek", "--config", file); got.code != 0 || !strings.Contains(got.stdout, "outbox.event.order") {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

// TestTakeoverPlanLeavesTheSlotUnread checks that a plan does not answer the relay's question about a snapshot that may
// be unfinished. The relay asks it only if nothing was read from the slot.
func TestTakeoverPlanLeavesTheSlotUnread(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	r := newPlanRig(t)
	r.slot("unread", "create publication unread for table outbox")
	for _, answer := range []string{"initial", "none"} {
		got := execute(t, nil, append(r.connector("unread", "snapshot.mode", "initial"), "--snapshot", answer)...)
		used, err := slot.Used(t.Context(), r.conn, "unread")
		must.OK(t, err)
		if got.code != 3 || used {
			t.Errorf("--snapshot %s: exit code %d, slot was read: %t\n%s", answer, got.code, used, got.stderr)
		}
	}
}
