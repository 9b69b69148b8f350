package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/smallfile"
	"github.com/walpost/walpost/internal/testkit/certs"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestLargeFilesAreRefused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write := func(name, text string) string {
		must.OK(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		return filepath.Join(dir, name)
	}
	const dsn, tls = "WALPOST_DSN=postgres://db/shop", "WALPOST_KAFKA_TLS_ENABLED=true"
	const connector = "connector.class=PostgresConnector\ntopic.prefix=a\ndatabase.hostname=db\ndatabase.user=u\ndatabase.dbname=shop\n"
	for _, file := range []string{write("large", strings.Repeat("#", smallfile.Limit+1)), "/dev/zero"} {
		for _, env := range [][]string{
			{"WALPOST_CONFIG=" + file},
			{"WALPOST_DSN_FILE=" + file},
			{dsn + "?sslrootcert=" + file},
			{dsn + "?sslcert=" + file + "&sslkey=" + file},
			{"WALPOST_DSN=host=db passfile=" + file},
			{"PGSERVICE=shop", "PGSERVICEFILE=" + file},
			{dsn, tls, "WALPOST_KAFKA_TLS_CA_FILE=" + file},
			{dsn, tls, "WALPOST_KAFKA_TLS_CERT_FILE=" + file, "WALPOST_KAFKA_TLS_KEY_FILE=" + file},
			{"WALPOST_DEBEZIUM=" + file},
			{"WALPOST_DEBEZIUM=" + write("plain.properties", connector), "WALPOST_DEBEZIUM_WORKER=" + file},
			{"WALPOST_DEBEZIUM=" + write("provider.properties", connector+"database.password=${file:"+file+":password}\n")},
		} {
			if got := execute(t, env, "config", "validate"); got.code != cli.Usage || !strings.Contains(got.stderr, "larger than 1 MiB") {
				t.Errorf("%v: exit code %d, %s", env, got.code, got.stderr)
			}
		}
	}
	if got := execute(t, []string{dsn, "WALPOST_BROKERS=k:9092", "WALPOST_CONFIG=" + write("full", strings.Repeat("#", smallfile.Limit))}, "config", "validate"); got.code != cli.OK {
		t.Errorf("a file of exactly the limit: %s", got.stderr)
	}

	long := strings.Repeat("x", 100_000)
	for name, text := range map[string]string{
		"aliases.yaml": "x: &a " + long + "\ndebezium:\n  source:\n    topic.prefix: [" + strings.Repeat("*a,", 1000) + "]\n",
		"nested.json":  `{"debezium": {"source": {"` + long + `": {` + strings.Repeat(`"k": 1, `, 1000) + `"k": 1}}}}`,
	} {
		if got := execute(t, nil, "debezium", "explain", write(name, text)); !strings.Contains(got.stderr, "expand to more than") {
			t.Errorf("%s: exit code %d, %.200s", name, got.code, got.stderr)
		}
	}

	var keys, items strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&keys, "key%d: 1\n", i)
		fmt.Fprintf(&items, "    - [%d]\n", i)
	}
	for _, text := range []string{keys.String(), "kafka:\n  brokers:\n" + items.String()} {
		got := execute(t, []string{"WALPOST_CONFIG=" + write("faults.yaml", text)}, "config", "validate")
		if n := strings.Count(got.stderr, "error: "); n != 21 || !strings.Contains(got.stderr, "only the first 20 errors") {
			t.Errorf("%d errors: %.300s", n, got.stderr)
		}
	}
}

// TestFilesSavedOnWindows checks that every file of a configuration may have a byte order mark and CRLF.
func TestFilesSavedOnWindows(t *testing.T) {
	t.Parallel()
	files, err := certs.Write(t.TempDir(), "relay")
	must.OK(t, err)
	for name, form := range map[string]encoding.Encoding{
		"UTF-8":    unicode.UTF8BOM,
		"UTF-16LE": unicode.UTF16(unicode.LittleEndian, unicode.UseBOM),
		"UTF-16BE": unicode.UTF16(unicode.BigEndian, unicode.UseBOM),
	} {
		save := func(name, text string) string {
			saved, err := form.NewEncoder().String(strings.ReplaceAll(text, "\n", "\r\n"))
			must.OK(t, err)
			path := filepath.Join(t.TempDir(), name)
			must.OK(t, os.WriteFile(path, []byte(saved), 0o600))
			return path
		}
		resave := func(path string) string {
			text, err := os.ReadFile(path)
			must.OK(t, err)
			return save("file.pem", string(text))
		}
		ca, cert, key := resave(files.CA), resave(files.ClientCert), resave(files.ClientKey)
		env := []string{
			"WALPOST_CONFIG=" + save("walpost.yaml", "kafka.brokers: [k:9092]\nkafka.client_id: zoë\nkafka.tls.enabled: true\n"),
			"WALPOST_DSN_FILE=" + save("dsn", "host=db sslmode=verify-full sslrootcert="+ca+" sslcert="+cert+" sslkey="+key+"\n"),
			"WALPOST_KAFKA_TLS_CA_FILE=" + ca, "WALPOST_KAFKA_TLS_CERT_FILE=" + cert, "WALPOST_KAFKA_TLS_KEY_FILE=" + key,
		}
		if got := execute(t, env, "config", "print"); got.code != cli.OK || !strings.Contains(got.stdout, "zoë") {
			t.Errorf("%s: exit code %d, %s%s", name, got.code, got.stdout, got.stderr)
		}

		connector := save("connector.json", `{"connector.class": "PostgresConnector", "topic.prefix": "a", "database.hostname": "db",
			"database.user": "u", "database.dbname": "shop", "plugin.name": "pgoutput", "table.include.list": "public.outbox",
			"transforms": "outbox", "transforms.outbox.type": "io.debezium.transforms.outbox.EventRouter",
			"slot.name": "${file:`+save("names.properties", "slot=provided\n")+`:slot}"}`)
		worker := save("worker.properties", "bootstrap.servers=worker:9092\n"+
			"key.converter=org.apache.kafka.connect.storage.StringConverter\nvalue.converter=org.apache.kafka.connect.storage.StringConverter\n")
		got := execute(t, []string{"WALPOST_DEBEZIUM=" + connector, "WALPOST_DEBEZIUM_WORKER=" + worker}, "config", "print")
		if got.code != cli.OK || !strings.Contains(got.stdout, "provided") || !strings.Contains(got.stdout, "worker:9092") {
			t.Errorf("%s: exit code %d, %s%s", name, got.code, got.stdout, got.stderr)
		}
	}
}
