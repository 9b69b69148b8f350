package routine

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"text/template"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/proxy"
	"github.com/walpost/walpost/internal/testkit/relaytest"
	"github.com/walpost/walpost/internal/testkit/runner"
	"github.com/walpost/walpost/internal/testkit/topic"
)

const (
	database = "shop"
	password = "initial" // of every role
)

// installation is a set-up with its server, topic and relay.
type installation struct {
	scope *testing.T // the test that owns the processes, which outlive an operation's subtest
	setup *setup
	name  string    // of the slot and the aggregate type
	today time.Time // day 0 of the templates

	kafka    *brokerUser
	server   *pgserver.Server // the primary
	standby  *pgserver.Server // may be nil
	endpoint *proxy.Proxy     // the address that follows the primary
	queries  *pgxpool.Pool    // the superuser's; reset it after a restart

	binary        string
	repackProgram string
	dir           string
	env           []string // walpost's settings, except for the DSN
	relay         *relaytest.Relay
	log           testkit.Output // of all relays
	received      *receiver
}

// install builds an installation, and returns when its relay is ready.
func install(t *testing.T, c combination, kafka *brokerUser) *installation {
	in := &installation{
		scope: t, setup: c.setup, name: testkit.Unique(c.setup.name), today: time.Now().UTC().Truncate(24 * time.Hour), kafka: kafka,
		server: testkit.PrivatePostgres(t, pgserver.Options{Major: c.major, FsyncOff: true, Password: password}),
		binary: testkit.Program(t, "cmd/walpost", testkit.RaceFlag()...), dir: t.TempDir(), received: newReceiver(),
	}
	var err error
	in.endpoint, err = proxy.New(in.server.Addr())
	must.OK(t, err)
	t.Cleanup(in.endpoint.Close)
	must.OK(t, topic.Create(t.Context(), kafka.Addr(), topic.Spec{Name: in.topic(), Partitions: topicPartitions}))
	testkit.Exec(t, in.server.DSN("postgres"),
		`create role shop_owner login password '`+password+`'`,
		`create role shop_app login password '`+password+`'`,
		`create role walpost_relay login replication connection limit 20 password '`+password+`'`,
		`create database shop owner shop_owner`)
	in.queries, err = pgxpool.New(t.Context(), in.dsnOf(pgserver.Superuser))
	must.OK(t, err)
	t.Cleanup(in.queries.Close)
	in.writeRelayDSN(t, password)
	in.env = append(proc.Env(), "WALPOST_KAFKA_BROKERS="+strings.Join(kafka.Addr(), ","), "WALPOST_POLL_INTERVAL=1s")
	if c.setup.retention {
		in.env = append(in.env, "WALPOST_SLOT="+in.name, "WALPOST_RETENTION_PUBLISHED=720h", "WALPOST_RETENTION_INTERVAL=1s")
	}
	c.setup.create(t, in)
	sql(fmt.Sprintf(applicationSQL, c.setup.insert))(t, in)
	in.relay = in.startRelay()
	t.Cleanup(func() {
		if in.received.isEmpty() && t.Failed() {
			t.Logf("the relay's log:\n%s", &in.log)
		}
	})
	in.awaitTwoChecks(t)
	if c.setup.seed != nil {
		c.setup.seed(t, in)
	}
	return in
}

// shutDown stops the processes of an installation that has failed. The end of its scope removes the rest.
func (in *installation) shutDown() {
	in.relay.End(syscall.SIGKILL)
	for _, server := range []*pgserver.Server{in.standby, in.server} {
		if server != nil {
			must.OK(in.scope, server.Stop(in.scope.Context(), pgserver.Immediate))
		}
	}
}

// showLogsOnFailure makes a test that fails show what the relays and the server have logged during it.
func (in *installation) showLogsOnFailure(t *testing.T) {
	start := len(in.log.String())
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the relay's log:\n%s\nthe server's log:\n%s", in.log.String()[start:], in.server.LogTail())
		}
	})
}

func (in *installation) topic() string { return "outbox.event." + in.name }

func (in *installation) dsnOf(role string) string {
	return in.server.DSNVia(in.endpoint.Addr(), database, role, password)
}

func (in *installation) relayDSNFile() string { return filepath.Join(in.dir, "dsn") }

// writeRelayDSN replaces the relay's DSN file atomically, as a secret store does.
func (in *installation) writeRelayDSN(t *testing.T, password string) {
	next := in.relayDSNFile() + ".next"
	must.OK(t, os.WriteFile(next, []byte(in.server.DSNVia(in.endpoint.Addr(), database, "walpost_relay", password)), 0o600))
	must.OK(t, os.Rename(next, in.relayDSNFile()))
}

// runInit runs "walpost init" as a role, and grants the relay its privileges.
func (in *installation) runInit(t *testing.T, role string, flags ...string) {
	args := append([]string{"init", "--dsn", in.dsnOf(role), "--grant-relay", "walpost_relay"}, flags...)
	_, err := runner.Command(t.Context(), in.binary, in.env, args...)
	must.OK(t, err)
}

// runCommand runs a command of walpost with the relay's settings.
func (in *installation) runCommand(t *testing.T, args ...string) (runner.Result, error) {
	env := slices.Concat(in.env, []string{"WALPOST_DSN_FILE=" + in.relayDSNFile(), "WALPOST_ADMIN_LISTEN=" + in.relay.Admin()})
	return runner.Command(t.Context(), in.binary, env, args...)
}

func (in *installation) startRelay() *relaytest.Relay {
	relay := relaytest.Start(in.scope, proc.Spec{
		Path: in.binary, Args: []string{"run", "--dsn-file", in.relayDSNFile(), "--admin-listen", "127.0.0.1:0"}, Env: in.env,
		Line: func(line string) { _, _ = fmt.Fprintln(&in.log, line) },
	})
	relay.Quiet = true
	return relay
}

// stopRelay sends SIGTERM, and requires exit code 0.
func stopRelay(t *testing.T, relay *relaytest.Relay) {
	if err := relay.Stop(t.Context(), patience); err != nil {
		t.Fatalf("stop the relay: %v", err)
	}
}

// expand fills in the placeholders that sql describes.
func (in *installation) expand(t *testing.T, text string) string {
	date := func(day int, layout string) string { return in.today.AddDate(0, 0, day).Format(layout) }
	start := func(day int) string { return "timestamptz '" + date(day, time.RFC3339) + "'" }
	heap := "outbox_events"
	if in.setup.partitioned {
		heap += "_default"
	}
	parsed, err := template.New("sql").Funcs(template.FuncMap{
		"aggregateType": func() string { return in.name },
		"heap":          func() string { return heap },
		"publication":   func() string { return in.setup.publication },
		"day":           start,
		"partition":     func(day int) string { return "outbox_events_p" + date(day, "2006_01_02") }, // as pg_partman names it
		"bounds":        func(day int) string { return "for values from (" + start(day) + ") to (" + start(day+1) + ")" },
	}).Parse(text)
	must.OK(t, err)
	var out strings.Builder
	must.OK(t, parsed.Execute(&out, nil))
	return out.String()
}

// queryValue returns the result of a query that may have placeholders.
func queryValue[T any](t *testing.T, in *installation, query string) T {
	t.Helper()
	var value T
	must.OK(t, in.queries.QueryRow(t.Context(), in.expand(t, query)).Scan(&value))
	return value
}
