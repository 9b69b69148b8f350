package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/debezium"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestMigrationPage runs the commands of docs/from-debezium.md against a real Debezium, without a superuser, while
// the application writes events and deletes their rows.
func TestMigrationPage(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	for _, version := range []string{"3.7.1.Final", debezium.LastOfOne} {
		t.Run(version+"/own slot", func(t *testing.T) {
			t.Parallel()
			m := newMigration(t, version, false)
			m.run(m.block("Compare", "debezium compare"))
			m.run(m.block("Init", "init --debezium connector.json"))
			takeover := m.block("Takeover", "takeover connector.json")
			m.run(takeover + " --plan")
			r := m.startRelay(takeover)
			r.awaitSaid("waiting for the slot to be released")
			m.stopConnector()
			r.awaitReady()
			m.awaitConfirmed()
			m.run(m.block("Takeover", "walpost status"))
			m.restartAndGoBack(r, m.block("Takeover", "run --debezium connector.json"))
		})
		t.Run(version+"/drop on stop", func(t *testing.T) {
			t.Parallel()
			const section = "A connector that drops its slot"
			m := newMigration(t, version, true)
			original := m.slot
			m.run(m.block(section, "pg_copy_logical_replication_slot"))
			m.slot += "_walpost"
			m.run(m.block(section, "FAILOVER"))
			m.stopConnector()
			r := m.startRelay(m.block(section, "takeover connector.json"))
			r.awaitReady()
			m.awaitConfirmed()
			testkit.Await(t, "Debezium to drop its slot", func() bool {
				return query[bool](m.outbox, `select not exists (select from pg_replication_slots where slot_name = $1)`, original)
			})
			m.restartAndGoBack(r, m.block(section, "run --debezium connector.json"))
		})
	}
}

// migration is an installation in which Debezium publishes, and the operator's shell.
type migration struct {
	*outbox
	old         bool // Debezium 1.9, on a Kafka Connect that cannot stop a connector
	env         []string
	stopWriters func()
}

func newMigration(t *testing.T, version string, dropOnStop bool) *migration {
	t.Helper()
	server := testkit.PrivatePostgres(t, pgserver.Options{Major: kafkaMajor, FsyncOff: true})
	o := emptyConnectorOutbox(t, server.DSN("postgres"))
	m := &migration{outbox: o, old: version == debezium.LastOfOne}
	testkit.Exec(t, o.dsn,
		"create role shop login", "grant create on database postgres to shop", "alter table out owner to shop",
		"create role connector login replication", "grant select on out to connector",
		"create publication "+o.slot+" for table out", "create sequence numbers")

	keys, err := debezium.Outbox(o.asRole("connector").dsn, o.slot, o.slot, o.table)
	must.OK(t, err)
	keys["database.password"] = "unused"
	keys["snapshot.mode"] = "initial"
	keys["slot.drop.on.stop"] = fmt.Sprint(dropOnStop)
	keys["transforms.outbox.route.topic.replacement"] = o.prefix + ".${routedByValue}"
	if m.old {
		keys["database.server.name"] = keys["topic.prefix"]
		delete(keys, "topic.prefix")
	}
	dir := t.TempDir()
	connect := o.startConnect(debezium.Options{
		Version: version, Connector: keys, Dir: dir,
		Worker: map[string]string{"offset.flush.interval.ms": "5000", "plugin.discovery": "service_load"},
	})
	testkit.Await(t, "Debezium's stream", func() bool { // AwaitStreaming needs a first event with 1.9
		return query[bool](o, `select exists (select from pg_stat_replication where state = 'streaming')`)
	})
	m.startWriters()
	o.awaitConfirmed()

	must.OK(t, os.Symlink(binary(t, false), filepath.Join(dir, "walpost")))
	m.env = []string{
		"DIR=" + dir, "PATH=" + dir + ":" + os.Getenv("PATH"),
		"CONNECT=" + connect.URL(), "NAME=outbox", "SLOT=" + o.slot, "PUBLICATION=" + o.slot, "OWNER_DSN=" + o.asRole("shop").dsn,
		fmt.Sprintf("DSN=host=%s port=%s dbname=postgres user=connector", keys["database.hostname"], keys["database.port"]),
		"WALPOST_DEBEZIUM_VERSION=" + version, "WALPOST_ADMIN_LISTEN=127.0.0.1:0", "WALPOST_LOG_FORMAT=json",
	}
	m.run(m.block("Migrating from Debezium", "> connector.json"))
	return m
}

// writeAndDeleteSQL writes three numbered events for one writer's aggregates, and deletes them in the same transaction.
const writeAndDeleteSQL = `
insert into out (aggregatetype, aggregateid, type, payload)
select 'order', pg_backend_pid() || '-' || g, 'Created', json_build_object('n', nextval('numbers')) from generate_series(1, 3) g;
delete from out`

func (m *migration) startWriters() {
	var writers sync.WaitGroup
	done := make(chan struct{})
	for range 2 {
		conn := testkit.Connect(m.t, m.dsn)
		writers.Go(func() {
			for {
				select {
				case <-done:
					return
				case <-time.After(100 * time.Millisecond):
				}
				if _, err := conn.Exec(m.t.Context(), writeAndDeleteSQL); err != nil {
					m.t.Error(err)
					return
				}
			}
		})
	}
	m.stopWriters = sync.OnceFunc(func() {
		close(done)
		writers.Wait()
	})
	m.t.Cleanup(m.stopWriters)
}

func (m *migration) written() int { return query[int](m.outbox, `select last_value from numbers`) }

// block returns the block of commands below a heading of the page that contains text.
func (m *migration) block(heading, text string) string {
	m.t.Helper()
	return strings.TrimSpace(manual.Read(m.t, "from-debezium.md", heading).Block(text))
}

func (m *migration) run(script string) {
	m.t.Helper()
	cmd := exec.CommandContext(testkit.Context(m.t), "/bin/sh", "-ec", `cd "$DIR"; `+script)
	cmd.Env = append(os.Environ(), m.env...)
	output, err := cmd.CombinedOutput()
	m.t.Logf("$ %s\n%s", script, output)
	if err != nil {
		m.t.Fatalf("%s: %v", script, err)
	}
}

func (m *migration) startRelay(command string) *relay {
	m.t.Helper()
	return m.startCommand("/bin/sh", nil, m.env, "-ec", `cd "$DIR"; exec `+command)
}

func (m *migration) stopConnector() {
	m.t.Helper()
	if m.old {
		m.run(m.block("Takeover", "-X DELETE"))
	} else {
		m.run(m.block("Takeover", "/stop"))
	}
}

// restartAndGoBack replaces the takeover's process by the command run, hands the slot back, and checks the topic.
func (m *migration) restartAndGoBack(takeover *relay, run string) {
	m.t.Helper()
	back := m.block("Going back", "back.json")
	if m.old {
		back = strings.Replace(back, "no_data", "never", 1)
	} else {
		m.run(m.block("Takeover", "-X DELETE"))
	}
	m.stopWriters()
	m.awaitConfirmed()
	takeover.stop()
	m.exec(writeAndDeleteSQL)
	m.startWriters()
	r := m.startRelay(run)
	r.awaitReady()
	m.awaitConfirmed()
	r.stop()

	m.env = append(m.env, "SLOT="+m.slot)
	m.run(back)
	m.awaitConfirmed()
	m.stopWriters()
	m.awaitCount("order", m.written())
	m.noRepeats("order", m.written())
	m.t.Logf("checked %d events", m.written())
}
