package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/smallfile"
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
