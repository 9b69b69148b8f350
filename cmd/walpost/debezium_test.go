package main

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/testkit/certs"
	"github.com/walpost/walpost/internal/testkit/must"
)

// connectorFile writes a connector that runs as it is, with more lines.
func connectorFile(t *testing.T, more ...string) string {
	t.Helper()
	lines := append([]string{
		`"connector.class": "io.debezium.connector.postgresql.PostgresConnector"`,
		`"topic.prefix": "app"`, `"plugin.name": "pgoutput"`, `"slot.name": "outbox"`,
		`"database.hostname": "db"`, `"database.user": "u"`, `"database.password": "${env:DB_PASSWORD}"`, `"database.dbname": "shop"`,
		`"publication.autocreate.mode": "disabled"`, `"snapshot.mode": "no_data"`, `"table.include.list": "public.outbox"`,
		`"transforms": "outbox"`, `"transforms.outbox.type": "io.debezium.transforms.outbox.EventRouter"`,
	}, more...)
	file := filepath.Join(t.TempDir(), "connector.json")
	must.OK(t, os.WriteFile(file, []byte("{"+strings.Join(lines, ",\n")+"}"), 0o600))
	return file
}

func workerFile(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "worker.properties")
	must.OK(t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

const stringConverters = "bootstrap.servers=kafka:9092\n" +
	"key.converter=org.apache.kafka.connect.storage.StringConverter\nvalue.converter=org.apache.kafka.connect.storage.StringConverter\n"

// versionSentence is the end of explain's verdict.
var versionSentence = regexp.MustCompile(`\sRecords\sare\D*\d\.\d+(\s\([^)]*\))?\.`)

func TestExplainNamesTheVersion(t *testing.T) {
	t.Parallel()
	for given, want := range map[string]string{"": "3.6", "2.7": "2.7"} {
		got := execute(t, []string{"DB_PASSWORD=p", "WALPOST_DEBEZIUM_VERSION=" + given},
			"debezium", "explain", connectorFile(t), "--worker", workerFile(t, stringConverters), "-o", "json")
		var e struct {
			Assumed bool `json:"version_assumed"`
			Verdict string
		}
		must.OK(t, json.Unmarshal([]byte(got.stdout), &e))
		if assumed := given == ""; e.Assumed != assumed || !strings.Contains(e.Verdict, want) || strings.Contains(e.Verdict, "assumed") != assumed {
			t.Errorf("version %q: assumed %t, verdict %q", given, e.Assumed, e.Verdict)
		}
	}
}

func TestExplain(t *testing.T) {
	t.Parallel()
	const firstStartNote = "note     publication.autocreate.mode = disabled (connector.json:9)\n         A missing publication is an error.\n" +
		"         If the publication exists but the slot does not, first run \"walpost init --debezium FILE\";\n" +
		"         add --checkpoint=false if the role lacks CREATE on the database.\n\n"
	tests := map[string]struct {
		more  []string
		args  []string
		code  int
		want  string // how it begins
		unset bool   // DB_PASSWORD
	}{
		"as it is": {code: 0, want: "Runs as it is.\n"},
		"unset variable": {unset: true, code: 0, want: "Does not run here yet: 1 setting to resolve.\n\nnote     database.password = ******** (connector.json:7)\n         Read when walpost runs. " +
			"${env:DB_PASSWORD}: environment variable DB_PASSWORD is not set.\n         Set DB_PASSWORD where walpost runs.\n\n" + firstStartNote + "note     records.trace_column (not set)\n" +
			"         A column tracingspancontext produces no tracing headers. Debezium adds traceparent and\n         tracestate if OpenTelemetry is on its class path.\n" +
			"         If the outbox has that column, set records.trace_column to tracingspancontext.\n" +
			"\n17 further settings mean the same (--all lists them).\n"},
		"differences": {
			more: []string{`"errors.max.retries": 5`},
			code: 3, want: "Runs, with 1 difference.\n\ndiffers  errors.max.retries = ******** (connector.json:14)\n",
		},
		"one difference of two settings": {
			more: []string{`"signal.enabled.channels": "kafka"`, `"errors.log.enable": true`, `"signal.data.collection": "public.signals"`},
			code: 3, want: "Runs, with 1 difference.\n\ndiffers  signal.enabled.channels, signal.data.collection\n         A signal has no effect.\n",
		},
		"filled in later": {
			more:  []string{`"heartbeat.interval.ms": "${HEARTBEAT}"`},
			unset: true, code: 0, want: "Does not run here yet: 2 settings to resolve.\n\nnote     database.password, heartbeat.interval.ms\n         Read when walpost runs.\n         Set DB_PASSWORD, HEARTBEAT where walpost runs.\n",
		},
		"unset variable in an ignored key": {
			more: []string{`"owner": "${TEAM}"`},
			code: 0, want: "Does not run here yet: 1 setting to resolve.\n\n" + firstStartNote + "note     owner",
		},
		"invalid for run": {
			more: []string{`"producer.override.bootstrap.servers": "kafka:port"`},
			code: 0, want: "Does not run here yet: 1 setting to resolve.\n\nrefused  walpost run\n",
		},
		"one reason": {
			more: []string{`"heartbeat.interval.ms": "5000 # ms"`, `"tombstones.on.delete": "false # none"`},
			code: 2, want: "Cannot run yet: 2 settings.\n\nrefused  heartbeat.interval.ms, tombstones.on.delete\n         The trailing comment is read as part of the value",
		},
		"refused": {
			more: []string{`"errors.tolerance": "all"`, `"slot.name": "Upper"`},
			code: 2, want: "Cannot run yet: 1 setting.\n\nrefused  slot.name = Upper (connector.json:15)\n",
		},
		"misspelt": {
			more: []string{`"comment": "x"`, `"slot.nmae": "x"`},
			code: 0, want: "Runs as it is.\n\nnote     slot.nmae = ******** (connector.json:15)\n         Neither Debezium nor Kafka Connect has this key, so it has no effect.\n         Did you mean \"slot.name\"?\n",
		},
		"another version": {
			more: []string{`"transforms.outbox.table.field.additional.missing": "ignore"`},
			args: []string{"--debezium-version", "3.1"},
			code: 0, want: "Runs as it is.\n\nnote     transforms.outbox.table.field.additional.missing = ******** (connector.json:14)\n         Debezium 3.1 does not recognize this option",
		},
		"debug text": {
			more: []string{`"transforms.outbox.table.expand.json.payload": true`},
			code: 2, want: "Cannot run yet: 1 setting.\n\nrefused  transforms.outbox.table.expand.json.payload = true (connector.json:14)\n         StringConverter writes",
		},
		"debug text is meant": {
			more: []string{`"transforms.outbox.table.expand.json.payload": true`},
			args: []string{"--debezium-reproduce-debug-text"},
			code: 0, want: "Runs as it is.\n",
		},
		"all": {
			args: []string{"--all"},
			code: 0, want: "Runs as it is.\n",
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			args := append([]string{"debezium", "explain", connectorFile(t, test.more...), "--worker", workerFile(t, stringConverters)}, test.args...)
			env := []string{"DB_PASSWORD=p"}
			if test.unset {
				env = nil
			}
			got := execute(t, env, args...)
			if got.code != test.code || !strings.HasPrefix(versionSentence.ReplaceAllString(got.stdout, ""), test.want) || got.stderr != "" {
				t.Errorf("got code %d, want %d; stderr\n%s\nstdout\n%s", got.code, test.code, got.stderr, got.stdout)
			}
			for line := range strings.Lines(got.stdout) {
				if n := utf8.RuneCountInString(strings.TrimSpace(line)); n > 100 && name != "all" {
					t.Errorf("%d columns: %s", n, line)
				}
			}
			if has := strings.Contains(got.stdout, "slot.drop.on.stop = false"); has {
				t.Errorf("a default that does not matter: %s", got.stdout)
			}
		})
	}
}

func TestDSNReplacesConnectorsDatabase(t *testing.T) {
	t.Parallel()
	file := workerFile(t, "connector.class=Postgres\ntopic.prefix=a\nplugin.name=pgoutput\ntransforms=o\ntransforms.o.type=io.debezium.transforms.outbox.EventRouter\n")
	args := []string{"config", "validate", "--debezium", file, "--worker", workerFile(t, stringConverters)}
	if got := execute(t, nil, args...); !strings.Contains(got.stderr, "database.hostname: not set") {
		t.Errorf("without a DSN: %+v", got)
	}
	if got := execute(t, []string{"WALPOST_DSN=postgres://u@127.0.0.1/shop"}, args...); got.code != 0 {
		t.Errorf("with a DSN: %+v", got)
	}
}

// connect is a Kafka Connect with one connector.
func connect(t *testing.T, connector string) string {
	t.Helper()
	answers := map[string]string{
		"GET /connectors/orders": `{"name": "orders", "config": ` + connector + `, "tasks": [], "type": "source"}`,
		"GET /connectors/orders/status": `{"connector": {"state": "RUNNING"}, "tasks": [{"id": 0, "state": "FAILED",
			"trace": "ConnectException: gave up\n\tat a.b\nCaused by: RecordTooLargeException: too large\n\tat c.d\n"}]}`,
		"GET /connector-plugins": `[{"class": "io.debezium.connector.postgresql.PostgresConnector", "type": "source", "version": "3.1.2.Final"}]`,
		"PUT /connector-plugins/PostgresConnector/config/validate": `{"configs": [
			{"definition": {"name": "key.converter", "default_value": "org.apache.kafka.connect.storage.StringConverter"}},
			{"definition": {"name": "value.converter", "default_value": "org.apache.kafka.connect.json.JsonConverter"}}]}`,
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer, ok := answers[r.Method+" "+r.URL.Path]
		if !ok {
			w.WriteHeader(http.StatusNotFound)
			answer = `{"error_code": 404, "message": "Connector not found"}`
		}
		_, _ = io.WriteString(w, answer)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// Connect shows the class of the worker's converters and not their options: a
// JsonConverter is asked for, not guessed.
func TestExplainRunningConnector(t *testing.T) {
	t.Parallel()
	file, err := os.ReadFile(connectorFile(t))
	must.OK(t, err)
	url := connect(t, string(file))
	got := execute(t, nil, "debezium", "explain", url+"/connectors/orders", "-o", "json")
	var e struct {
		Version, Verdict string
		Keys             []struct{ Key, Value, Severity string }
	}
	if err := json.Unmarshal([]byte(got.stdout), &e); err != nil || got.code != 2 || e.Version != "3.1" || e.Keys[0].Key != "value.converter" || e.Keys[1].Severity == "refused" {
		t.Errorf("%v: got %+v", err, got)
	}
	got = execute(t, nil, "debezium", "explain", url+"/connectors/orders", "--worker", workerFile(t, stringConverters))
	if got.code != 0 || got.stderr != "note: in Kafka Connect the connector is RUNNING, and its task is FAILED: RecordTooLargeException: too large\n" {
		t.Errorf("with the worker's file: got %+v", got)
	}
	got = execute(t, nil, "debezium", "explain", url+"/connectors/other")
	if got.code != 2 || !strings.Contains(got.stderr, "returned 404 Not Found Connector not found\nhint: use a URL of the form") {
		t.Errorf("another name: got %+v", got)
	}
}

func TestExplainJSON(t *testing.T) {
	t.Parallel()
	file := connectorFile(t, `"slot.drop.on.stop": false`)
	got := execute(t, nil, "debezium", "explain", file, "--worker", workerFile(t, stringConverters), "-o", "json")
	var e struct {
		File, Worker, Version, Result string
		Keys                          []struct {
			Key, Value, Origin, Decision, Severity, Does string
			Set                                          bool
		}
	}
	if err := json.Unmarshal([]byte(got.stdout), &e); err != nil || got.code != 0 {
		t.Fatal(err, got)
	}
	if e.File != file || e.Version != "3.6" || e.Result != "incomplete" || len(e.Keys) < 15 {
		t.Errorf("got %+v", e)
	}
	for _, k := range e.Keys {
		if k.Key == "slot.drop.on.stop" && (k.Value != "false" || k.Origin != file+":14" || !k.Set || k.Decision != "honoured" || k.Severity != "same") {
			t.Errorf("got %+v", k)
		}
	}
}

func TestConvertedFileIsValid(t *testing.T) {
	t.Parallel()
	worker := workerFile(t, stringConverters)
	got := execute(t, []string{"DB_PASSWORD=hunter2"}, "debezium", "convert", connectorFile(t), "--worker", worker)
	if got.code != 0 || got.stderr != "" || strings.Contains(got.stdout, "hunter2") {
		t.Fatalf("got %+v", got)
	}
	_, text, _ := strings.Cut(got.stdout, "\n")
	want := `postgres:
  # The password is omitted: set PGPASSWORD, or put the whole DSN in a file and set dsn_file.
  dsn: "postgres://u@db:5432/shop"
  slot: outbox
  publication: dbz_publication
  tables: [public.outbox]
kafka:
  brokers: [kafka:9092]
debezium:
  version: "3.6"
  properties:
    topic.prefix: app
    publication.autocreate.mode: disabled
    snapshot.mode: no_data
    transforms: outbox
    transforms.outbox.type: io.debezium.transforms.outbox.EventRouter
    key.converter: org.apache.kafka.connect.storage.StringConverter
    value.converter: org.apache.kafka.connect.storage.StringConverter
`
	if diff := cmp.Diff(want, text); diff != "" {
		t.Errorf("file differs (-want +got):\n%s", diff)
	}
	file := filepath.Join(t.TempDir(), "walpost.yaml")
	must.OK(t, os.WriteFile(file, []byte(got.stdout), 0o600))
	if got := execute(t, nil, "config", "validate", "--config", file); got.code != 0 {
		t.Errorf("got %+v", got)
	}
}

func TestConvertKeepsAnEmptyEndpointIdentification(t *testing.T) {
	t.Parallel()
	files, err := certs.Write(t.TempDir(), "relay")
	must.OK(t, err)
	worker := stringConverters + "producer.security.protocol=SSL\nproducer.ssl.endpoint.identification.algorithm=\n"
	for truststore, want := range map[string]bool{"": false, "producer.ssl.truststore.location=" + files.CA: true} {
		got := execute(t, []string{"DB_PASSWORD=hunter2"}, "debezium", "convert", connectorFile(t), "--worker", workerFile(t, worker+truststore))
		if got.code != 0 || strings.Contains(got.stdout, "skip_hostname_verify: true") != want {
			t.Errorf("with %q: got %+v", truststore, got)
		}
	}
}

func TestDebeziumUsage(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		args []string
		want string
	}{
		"no file":     {[]string{"debezium", "explain"}, "error: walpost debezium explain takes one file, got 0 arguments\nhint: name the connector's file; see \"walpost debezium explain --help\"\n"},
		"compare":     {[]string{"debezium", "compare"}, "error: walpost debezium compare takes one file, got 0 arguments\nhint: name the connector's file; see \"walpost debezium compare --help\"\n"},
		"two files":   {[]string{"debezium", "convert", "a", "b"}, "error: walpost debezium convert takes one file, got 2 arguments\nhint: name the connector's file; see \"walpost debezium convert --help\"\n"},
		"other slot":  {[]string{"debezium", "convert", "a", "--slot=b"}, "warning: convert writes the connector's own settings, and ignores --slot\nhint: edit the converted file\nerror: open a: no such file or directory\nhint: check the file's path and permissions\n"},
		"brokers":     {[]string{"debezium", "convert", "a", "--brokers=b"}, "warning: convert writes the connector's own settings, and ignores --brokers\nhint: edit the converted file\nerror: open a: no such file or directory\nhint: check the file's path and permissions\n"},
		"not there":   {[]string{"debezium", "explain", "no-such-file"}, "error: open no-such-file: no such file or directory\nhint: check the file's path and permissions\n"},
		"subcommand":  {[]string{"debezium", "explian"}, "error: unknown command \"walpost debezium explian\"\nhint: did you mean \"walpost debezium explain\"?\n"},
		"the version": {[]string{"debezium", "explain", "main.go", "--debezium-version=9"}, "error: debezium.version: \"9\" is not a version\nhint: specify the Debezium version to reproduce: 1.9, or 2.0 to 3.8, such as \"3.6\"\n"},
	} {
		got := execute(t, nil, test.args...)
		if diff := cmp.Diff(result{2, "", test.want}, got, cmp.AllowUnexported(result{})); diff != "" {
			t.Errorf("%s: result differs (-want +got):\n%s", name, diff)
		}
	}
}
