// Package hostile runs the real binary between real servers, and attacks it: as an application
// that may write events, as a client that reaches its port, and as a program between it and a
// server. Whatever comes, the process stays below 96 MB.
package hostile

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/relaytest"
	"github.com/walpost/walpost/internal/testkit/runner"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// most is the memory that a relay may have, in bytes.
const most = 96 << 20

func TestMain(m *testing.M) { testkit.Main(m) }

// rig is a database with an outbox, and a relay.
type rig struct {
	t         *testing.T
	binary    string
	dsn       string
	brokers   []string
	name      string // of slot and publication, and in front of the topics
	db        *pgx.Conn
	file      string // of a Debezium connector; empty: there is none
	template  string // of the topics; empty: the name and the aggregate type
	more      []string
	relay     *relaytest.Relay // the one that was started last
	container string           // in which the relay runs; empty: in none
}

func newRig(t *testing.T, flags ...string) *rig {
	t.Helper()
	testkit.DependOn(t, "../..")
	r := &rig{t: t, name: testkit.Unique("hostile"), more: flags}
	r.dsn, r.brokers = testkit.Postgres(t, 18).NewDB(t), testkit.Kafka(t).Addr()
	r.binary, r.db = testkit.Program(t, "cmd/walpost"), testkit.Connect(t, r.dsn)
	r.must("init", fmt.Sprintf("--create-table=%t", !slices.Contains(flags, "message")))
	return r
}

func (r *rig) flags() []string {
	flags := append([]string{"--dsn", r.dsn, "--slot", r.name, "--publication", r.name, "--brokers", strings.Join(r.brokers, ",")}, r.more...)
	if r.file != "" {
		return append(flags, "--debezium", r.file)
	}
	return append(flags, "--topic", cmp.Or(r.template, r.name+".<aggregate_type>"))
}

// run runs a command to its end.
func (r *rig) run(args ...string) (stdout, stderr string, err error) {
	ran, err := runner.Command(testkit.Context(r.t), r.binary, nil, append(args, r.flags()...)...)
	return ran.Stdout, ran.Stderr, err
}

func (r *rig) must(args ...string) string {
	r.t.Helper()
	stdout, _, err := r.run(args...)
	must.OK(r.t, err)
	return stdout
}

func (r *rig) topic(aggregateType string, config map[string]string) {
	r.t.Helper()
	testkit.CreateTopicSpec(r.t, r.brokers, topic.Spec{Name: r.name + "." + aggregateType, Config: config})
}

func (r *rig) exec(sql string, args ...any) {
	r.t.Helper()
	testkit.ExecOn(r.t, r.db, sql, args...)
}

// login makes a role with these options, and gives its DSN.
func (r *rig) login(options string) string {
	r.t.Helper()
	name := testkit.Unique("role")
	r.exec("create role " + name + " login password 'secret' " + options)
	dsn := r.dsn
	r.t.Cleanup(func() { // the context of the test has ended
		ctx := context.WithoutCancel(r.t.Context())
		conn, err := pgx.Connect(ctx, dsn)
		must.OK(r.t, err)
		_, err = conn.Exec(ctx, "drop role "+name)
		must.OK(r.t, errors.Join(err, conn.Close(ctx)))
	})
	return testkit.Postgres(r.t, 18).DSNAs(r.db.Config().Database, name, "secret")
}

// dropChecks makes the outbox a table that takes anything.
func (r *rig) dropChecks() {
	r.t.Helper()
	r.exec(`do $$ declare c name; begin
		for c in select conname from pg_constraint where conrelid = 'outbox_events'::regclass and contype = 'c' loop
			execute format('alter table outbox_events drop constraint %I', c);
		end loop; end $$`)
}

// event writes one with a payload of about size bytes.
func (r *rig) event(aggregateType, aggregateID string, size int) {
	r.t.Helper()
	r.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		values (gen_random_uuid(), $1, $2, 'Created', jsonb_build_object('of', $2::text, 'pad', repeat('x', $3)), now())`, aggregateType, aggregateID, size)
}

// start runs the relay. It is killed when the test ends.
func (r *rig) start(flags ...string) {
	r.t.Helper()
	args := append(append([]string{"run"}, r.flags()...), "--admin-listen", "127.0.0.1:0", "--log-format", "json")
	r.relay = relaytest.Start(r.t, r.limited(proc.Spec{Path: r.binary, Args: append(args, flags...), Env: os.Environ(), Dir: "."}))
}

// stop ends the relay, and demands that it never took more memory than it may.
func (r *rig) stop() {
	r.t.Helper()
	r.measure()
	r.relay.End(syscall.SIGTERM)
	if code := r.relay.State().ExitCode(); code != 0 {
		r.t.Errorf("the relay ended with code %d", code)
	}
}

// measure demands that the relay has not taken more memory than it may until now.
func (r *rig) measure() {
	r.t.Helper()
	peak := r.peak()
	r.t.Logf("peak of the relay's memory: %d MB (%s)", peak>>20, limit())
	if peak > most {
		r.t.Errorf("the relay took %d MB, more than %d", peak>>20, most>>20)
	}
}

// peak is the most memory that the relay has had.
func (r *rig) peak() int64 {
	r.t.Helper()
	// Not from the usage that the end gives: that begins with the memory of this process.
	status, err := os.ReadFile("/proc/" + r.pid() + "/status")
	must.OK(r.t, err)
	var peak int64
	_, line, _ := strings.Cut(string(status), "VmHWM:")
	if _, err := fmt.Sscan(line, &peak); err != nil {
		r.t.Fatalf("the relay has no memory, so it has ended: %v", err)
	}
	return peak << 10
}

// said waits until the log has a text.
func (r *rig) said(text string) {
	r.t.Helper()
	testkit.Await(r.t, fmt.Sprintf("%q in the log", text), func() bool { return strings.Contains(r.relay.Log(), text) })
}

// arrived waits until so many records of an aggregate type are there, and gives them.
func (r *rig) arrived(aggregateType string, n int) []topic.Record {
	r.t.Helper()
	name := r.name + "." + aggregateType
	var records []topic.Record
	r.relay.Await(fmt.Sprintf("%d records in %s", n, name), func() bool {
		if have, err := topic.Count(r.t.Context(), r.brokers, name); err != nil || have < int64(n) {
			return false
		}
		records = testkit.ReadAll(r.t, r.brokers, name) // the count may include what a consumer does not get
		return len(records) >= n
	})
	return records
}

// quarantined is what "walpost quarantine list" shows.
type quarantined struct {
	ID      int64
	EventID string `json:"event_id"`
	Key     string
	Reason  string
	Behind  int64 `json:"held_behind"`
}

// refused waits until so many events are refused.
func (r *rig) refused(n int) []quarantined {
	r.t.Helper()
	var got struct{ List []quarantined }
	testkit.Await(r.t, fmt.Sprintf("%d events in quarantine", n), func() bool {
		must.OK(r.t, json.Unmarshal([]byte(r.must("quarantine", "list", "--output", "json")), &got))
		return len(got.List) >= n
	})
	return got.List
}
