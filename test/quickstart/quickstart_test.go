package quickstart

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const (
	quickstart = "docs/quickstart.md"
	library    = "test/quickstart/testdata/library.md"
)

// TestQuickstart follows the page, with the servers that it starts.
func TestQuickstart(t *testing.T) {
	t.Parallel()
	testkit.NeedBrokers(t)
	testkit.NeedTool(t, "psql")
	follow(t, quickstart, t.TempDir(), nil)
}

// TestLibraryExamples runs the programs in docs/examples/go through duplicates and a kill of the relay.
func TestLibraryExamples(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	t.Run("demo servers", func(t *testing.T) {
		t.Parallel()
		follow(t, library, t.TempDir(), nil)
	})
	t.Run("Kafka", func(t *testing.T) {
		t.Parallel()
		followOn(t, testkit.Postgres(t, 0).NewDB(t), testkit.Kafka(t).Addr())
	})
	// One broker with Kafka's default settings, except offsets.topic.replication.factor:
	// with the default of three, no consumer group works on one broker.
	t.Run("Kafka with its defaults", func(t *testing.T) {
		t.Parallel()
		// The scenario always uses the same slot name, so it needs its own server.
		postgres := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true})
		followOn(t, postgres.DSN("postgres"), testkit.PrivateKafka(t, kafkaserver.Options{Settings: map[string]string{
			"transaction.state.log.replication.factor": "3",
			"transaction.state.log.min.isr":            "2",
			"transaction.state.log.num.partitions":     "50",
			"offsets.topic.num.partitions":             "50",
			"auto.create.topics.enable":                "true",
			"num.partitions":                           "1",
			"log.retention.ms":                         "604800000",
		}}).Addr())
	})
}

// followOn follows the library scenario from the second terminal on.
func followOn(t *testing.T, dsn string, brokers []string) {
	t.Helper()
	dir := t.TempDir()
	env := fmt.Sprintf("export DATABASE_URL='%s'\nexport KAFKA_BROKERS='%s'\n", dsn, strings.Join(brokers, ","))
	must.OK(t, os.WriteFile(filepath.Join(dir, "walpost.env"), []byte(env), 0o600))
	follow(t, library, dir, []string{"1"})
	testkit.DeleteTopic(t, brokers, "outbox.event.order")
}

// follow does what a page says, except in some terminals, with dir for /tmp and a free admin port.
func follow(t *testing.T, file, dir string, without []string) {
	testkit.DependOn(t, "../..", "docs/examples/go", "outbox")
	terminals := map[string]*terminal{}
	blocks := page(t, file)
	for i, b := range blocks {
		if slices.Contains(without, b.terminal) {
			continue
		}
		m := terminals[b.terminal]
		if b.kind == "sh" {
			if m == nil {
				m = openTerminal(t, b.terminal)
				terminals[b.terminal] = m
			}
			b.text = strings.NewReplacer("/tmp/", dir+"/", "127.0.0.1:8642", "127.0.0.1:0").Replace(b.text)
			m.run(b)
			// What shows something may go on; what shows nothing ends.
			if shows := i+1 < len(blocks) && blocks[i+1].kind == "text" && blocks[i+1].terminal == b.terminal; !shows {
				m.await("the end of " + b.String())
			}
			continue
		}
		if m == nil {
			t.Fatalf("%s: terminal %s is not open", b, b.terminal)
		}
		m.expect(b)
	}
	if len(terminals) == 0 {
		t.Errorf("%s has no commands", file)
	}
	// The first terminal runs the servers, so it is closed last.
	for _, name := range slices.Backward(slices.Sorted(maps.Keys(terminals))) {
		terminals[name].interrupt()
		terminals[name].check()
	}
}
