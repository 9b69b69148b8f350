package connectorconfig

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"go.yaml.in/yaml/v3"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/testkit/must"
)

var update = flag.Bool("update", false, "write the golden files")

// examples are the files in testdata: what Debezium's documentation and examples
// show, in our words.
var examples = map[string]Options{
	"outbox":      {Config: "testdata/outbox.json", Worker: "testdata/worker.properties"},
	"alone":       {Config: "testdata/outbox.json"},
	"saga":        {Config: "testdata/saga.json"},
	"binary":      {Config: "testdata/binary.json"},
	"avro":        {Config: "testdata/avro.json"},
	"server":      {Config: "testdata/application.properties", Environ: []string{"DB_HOST=pg"}},
	"server-yaml": {Config: "testdata/application.yaml"},
	"corpus":      {Config: "testdata/corpus.json"},
	"envelope":    {Config: "testdata/envelope.json"},
	"seed":        {Config: "testdata/seed.json"},
	"standalone":  {Config: "testdata/standalone.properties", Worker: "testdata/worker.properties"},
}

func readExample(opt Options) (*Spec, *Report, error) {
	opt.Lenient, opt.ReadFile = true, os.ReadFile
	return Read(opt)
}

// golden compares with a file, or writes it.
func golden(t *testing.T, file string, got []byte) {
	t.Helper()
	if *update {
		must.OK(t, os.WriteFile(file, got, 0o644))
		return
	}
	want, err := os.ReadFile(file)
	must.OK(t, err)
	if diff := cmp.Diff(string(want), string(got)); diff != "" {
		t.Errorf("%s differs (-want +got):\n%s", file, diff)
	}
}

func TestExamples(t *testing.T) {
	t.Parallel()
	for name, opt := range examples {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, report, err := readExample(opt)
			if report == nil {
				t.Fatal(err)
			}
			var b bytes.Buffer
			fmt.Fprintf(&b, "worst: %s\n", report.Sorted()[0].Severity)
			for _, e := range report.Sorted() {
				from := strings.TrimPrefix(e.Origin, "testdata/")
				fmt.Fprintf(&b, "\n%s %s %s = %q (%s)\n  %s\n", e.Severity, e.Decision, e.Key, e.Value, from, e.Does)
				if e.Difference != "" {
					fmt.Fprintf(&b, "  difference: %s\n", e.Difference)
				}
				if e.Hint.String() != "" {
					fmt.Fprintf(&b, "  hint: %s\n", e.Hint.String())
				}
			}
			if strings.Contains(b.String(), "hunter2") {
				t.Error("a secret in the report")
			}
			golden(t, filepath.Join("testdata", "golden", name+".explain"), b.Bytes())
		})
	}
}

// TestConvert also reads back what was written: it must mean the same.
func TestConvert(t *testing.T) {
	t.Parallel()
	for name, opt := range examples {
		spec, _, err := readExample(opt)
		if err != nil {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var b bytes.Buffer
			must.OK(t, Convert(&b, spec, strings.TrimPrefix(opt.Config, "testdata/")))
			if strings.Contains(b.String(), "hunter2") {
				t.Error("a secret in the file")
			}
			golden(t, filepath.Join("testdata", "golden", name+".yaml"), b.Bytes())
			readBack(t, spec, b.Bytes())
		})
	}
}

// readBack reads a converted file as walpost does.
func readBack(t *testing.T, want *Spec, data []byte) {
	t.Helper()
	var file struct {
		Postgres struct{ Tables []string }
		Debezium struct {
			Version    string
			Properties map[string]string
		}
	}
	must.OK(t, yaml.Unmarshal(data, &file))
	got, _, err := Read(Options{Version: file.Debezium.Version, Properties: file.Debezium.Properties, ReadFile: files{}.read})
	if err != nil {
		t.Fatal(texts(err))
	}
	if !got.Partial || want.Partial {
		t.Errorf("partial: got %v from %v", got.Partial, want.Partial)
	}
	// What walpost has options of its own for is not in the properties.
	own := []string{"Partial", "Database", "Kafka", "SlotName", "PublicationName", "StatusInterval"}
	if len(file.Postgres.Tables) > 0 {
		own = append(own, "TableInclude", "SchemaInclude", "SchemaExclude")
	}
	ignore := cmpopts.IgnoreFields(Spec{}, own...)
	if diff := cmp.Diff(want, got, ignore, cmpopts.IgnoreUnexported(Spec{}), cmpopts.EquateEmpty()); diff != "" {
		t.Errorf("spec differs (-file +properties):\n%s", diff)
	}
	environ := []string{"WALPOST_CONFIG=walpost.yaml", "WALPOST_BROKERS=k"}
	if overlayOf(want, "kafka.sasl.mechanism") != "" {
		environ = append(environ, "WALPOST_KAFKA_SASL_PASSWORD=x")
	}
	if _, err := config.Load(config.Sources{
		Environ: environ,
		ReadFile: func(name string) ([]byte, error) {
			if name == "walpost.yaml" {
				return data, nil
			}
			return []byte(caPEM), nil
		},
		Need: config.NeedPostgres | config.NeedSink,
	}); err != nil {
		t.Errorf("walpost does not take it: %v\n%s", err, data)
	}
}

// TestConvertKeepsTheSelection: postgres.tables names outboxes. It stands for the connector's
// lists only where these have nothing else.
func TestConvertKeepsTheSelection(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		keys  map[string]string
		named bool
	}{
		"outboxes":          {map[string]string{"table.include.list": "public.outbox,public.second", "schema.exclude.list": "other"}, true},
		"a pattern":         {map[string]string{"table.include.list": "public.out.*"}, false},
		"excluded":          {map[string]string{"table.include.list": absent, "table.exclude.list": "public.users"}, false},
		"schemas":           {map[string]string{"table.include.list": absent, "schema.include.list": "public"}, false},
		"a predicate":       {withOthers, false},
		"a heartbeat table": {map[string]string{"table.include.list": "public.outbox,public.beats", "heartbeat.action.query": "update beats set at = now()"}, false},
		"a signal table":    {map[string]string{"table.include.list": "public.outbox,public.signals", "signal.data.collection": "public.signals"}, false},
		"transactions":      {map[string]string{"provide.transaction.metadata": "true"}, false},
		"another database":  {map[string]string{"table.include.list": `shop.public.outbox,public.beats`, "heartbeat.action.query": "update beats set at = now()"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			spec, _, err := readMap(t, test.keys)
			if err != nil {
				t.Fatal(texts(err))
			}
			var b bytes.Buffer
			must.OK(t, Convert(&b, spec, "c"))
			if named := strings.Contains(b.String(), "  tables: ["); named != test.named {
				t.Errorf("postgres.tables: got %v, want %v in\n%s", named, test.named, b.String())
			}
			readBack(t, spec, b.Bytes())
		})
	}
	spec, _, err := readMap(t, map[string]string{"table.include.list": absent})
	if err != nil {
		t.Fatal(texts(err))
	}
	var b bytes.Buffer
	if err := Convert(&b, spec, "c"); err != nil || !strings.Contains(b.String(), "    schema.include.list: \".*\"\n") {
		t.Errorf("without a list: got %v, %s", err, b.String())
	}
}

func TestConvertNeedsValues(t *testing.T) {
	t.Parallel()
	spec, _, err := readMap(t, map[string]string{"database.hostname": "${env:DB_HOST}", "database.password": "${env:DB_PASSWORD}"},
		func(o *Options) { o.Lenient = true })
	must.OK(t, err)
	want := "c.properties:3: database.hostname: cannot resolve the reference, and the converted file needs its value\n" +
		"  run this command where the variable or file is available, or set the variable manually\n"
	if diff := cmp.Diff(want, texts(Convert(&bytes.Buffer{}, spec, "c"))); diff != "" {
		t.Errorf("error differs (-want +got):\n%s", diff)
	}
}

func TestConvertLeavesOutPasswords(t *testing.T) {
	t.Parallel()
	for query, kept := range map[string]bool{
		"select dblink('host=x password=hunter2')":         false,
		"select dblink('PWD = hunter2')":                   false,
		"select dblink('password=${env:PASSWORD} host=x')": true,
		"update beat set token = 1":                        true,
	} {
		spec, _, err := readMap(t, map[string]string{"heartbeat.interval.ms": "1000", "heartbeat.action.query": query},
			func(o *Options) { o.Lenient = true })
		must.OK(t, err)
		var b bytes.Buffer
		must.OK(t, Convert(&b, spec, "c"))
		if strings.Contains(b.String(), query) != kept || strings.Contains(b.String(), "# heartbeat.action.query is omitted because it is a secret") == kept {
			t.Errorf("%s: want kept %t:\n%s", query, kept, b.String())
		}
	}
}

func TestStorageTopics(t *testing.T) {
	t.Parallel()
	spec, _, err := readMap(t, map[string]string{"offsets.storage.topic": "own"}, func(o *Options) {
		o.Worker, o.WorkerData = "w.properties", []byte("config.storage.topic=c\noffset.storage.topic=o \nstatus.storage.topic=s\n")
	})
	must.OK(t, err)
	if diff := cmp.Diff([]string{"own", "c", "o", "s"}, spec.StorageTopics); diff != "" {
		t.Errorf("topics differ (-want +got):\n%s", diff)
	}
	var b bytes.Buffer
	must.OK(t, Convert(&b, spec, "c"))
	if !strings.Contains(b.String(), "    config.storage.topic: c\n") {
		t.Errorf("the converted file lacks the worker's topic:\n%s", b.String())
	}
}

func TestConvertKeepsSwitches(t *testing.T) {
	t.Parallel()
	spec, _, err := readMap(t, map[string]string{"database.password": "${env:DB_PASSWORD}", "producer.override.client.id": "yes"}, func(o *Options) {
		o.Lenient, o.NoContextHeaders, o.ReproduceDebugText, o.Version = true, true, true, "3.4.1"
	})
	must.OK(t, err)
	var b bytes.Buffer
	must.OK(t, Convert(&b, spec, "a\nb"))
	for _, want := range []string{
		"# Converted from a b. It", "  version: \"3.4.1\"\n  context_headers: false\n  reproduce_debug_text: true\n  properties:\n",
		"  # The password is ${env:DB_PASSWORD}: set PGPASSWORD", "  client_id: \"yes\"\n",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("no %q in\n%s", want, b.String())
		}
	}
}
