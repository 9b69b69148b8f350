package upgrade

import (
	"context"
	"fmt"
	"net/url"
	"os"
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
	"github.com/walpost/walpost/outbox"
)

// site is one installation: a database, three roles, a slot and a topic.
type site struct {
	t       *testing.T
	name    string // of the slot, the publication and the topic, and the prefix of the roles
	server  *testkit.PG
	db      *pgx.Conn // as the superuser
	brokers []string
	// The DSNs of the superuser, and those that the owner, the relay and the application use.
	admin, owner, relay, app string
	connector                bool // a connector's file names the topics
}

// newSite creates an empty one. Unless least is set, everybody connects as the superuser.
func newSite(t *testing.T, least bool) *site {
	s := &site{t: t, name: testkit.Unique("upgrade"), server: testkit.Postgres(t, 0), brokers: testkit.Kafka(t).Addr()}
	testkit.Exec(t, s.server.DSN("postgres"), s.fill(`create role {name}_owner login replication password 'x';
		create role {name}_relay login replication password 'x'; create role {name}_app login password 'x'`))
	t.Cleanup(func() { // after the database is dropped
		conn, err := pgx.Connect(context.Background(), s.server.DSN("postgres"))
		must.OK(t, err)
		_, err = conn.Exec(context.Background(), s.fill("drop role {name}_owner, {name}_relay, {name}_app"))
		must.OK(t, err)
		must.OK(t, conn.Close(context.Background()))
	})
	s.admin = s.server.NewDB(t)
	s.db = testkit.Connect(t, s.admin)
	s.exec("alter database " + s.db.Config().Database + " owner to {name}_owner")
	as := func(role string) string {
		u, err := url.Parse(s.admin)
		must.OK(t, err)
		if least {
			u.User = url.UserPassword(s.name+"_"+role, "x")
		}
		return u.String()
	}
	s.owner, s.relay, s.app = as("owner"), as("relay"), as("app")
	testkit.CreateTopic(t, s.brokers, s.name, 2)
	return s
}

func (s *site) fill(text string) string { return strings.ReplaceAll(text, "{name}", s.name) }

func (s *site) exec(sql string) {
	s.t.Helper()
	testkit.ExecOn(s.t, s.db, s.fill(sql))
}

func (s *site) holds(condition string) (yes bool) {
	s.t.Helper()
	must.OK(s.t, s.db.QueryRow(s.t.Context(), s.fill("select "+condition)).Scan(&yes))
	return yes
}

func (s *site) env(dsn string) []string {
	env := append(os.Environ(), "WALPOST_DSN="+dsn, "WALPOST_SLOT="+s.name, "WALPOST_PUBLICATION="+s.name,
		"WALPOST_BROKERS="+strings.Join(s.brokers, ","), "WALPOST_ADMIN_LISTEN=127.0.0.1:0", "WALPOST_LOG_FORMAT=json")
	if s.connector {
		return env
	}
	return append(env, "WALPOST_TOPIC="+s.name)
}

// must runs a program to its end, and returns its output.
func (s *site) must(program, dsn string, args ...string) string {
	s.t.Helper()
	result, err := runner.Command(testkit.Context(s.t), program, s.env(dsn), args...)
	must.OK(s.t, err)
	return result.Stdout
}

// today builds the binary of this checkout.
func today(t *testing.T) string {
	testkit.DependOn(t, "../..")
	return testkit.Program(t, "cmd/walpost", testkit.RaceFlag()...)
}

func (s *site) status() runner.Result {
	result, _ := runner.Command(testkit.Context(s.t), today(s.t), s.env(s.relay), "status") // the result has the exit code
	return result
}

// start starts a relay, which is killed when the test ends. It confirms rarely, so that the slot
// usually sends published events again after a kill.
func (s *site) start(binary string, flags ...string) *relaytest.Relay {
	s.t.Helper()
	args := append([]string{"run", "--admin-listen", "127.0.0.1:0", "--confirm-interval", "10s"}, flags...)
	return relaytest.Start(s.t, proc.Spec{Path: binary, Args: args, Env: s.env(s.relay)})
}

func (s *site) walEnd() (lsn string) {
	must.OK(s.t, s.db.QueryRow(s.t.Context(), "select pg_current_wal_lsn()::text").Scan(&lsn))
	return lsn
}

// awaitCheckpoint waits until the checkpoint covers all events that are written.
func (s *site) awaitCheckpoint(r *relaytest.Relay) {
	s.t.Helper()
	end := s.walEnd()
	// Without new events, a relay saves its position only after 1 MB of WAL.
	s.exec("create table filler as select repeat('x', 1000) from generate_series(1, 1500); drop table filler")
	r.Await("the checkpoint covers all events", func() bool { return s.holds("exists (select from walpost.checkpoint where lsn >= '" + end + "')") })
}

// killInFlight writes the events from..to, and kills the relay when Kafka has them and the
// checkpoint does not.
func (s *site) killInFlight(r *relaytest.Relay, from, to int, write func(from, to int)) {
	s.t.Helper()
	s.awaitCheckpoint(r)
	lock, err := testkit.Connect(s.t, s.admin).Begin(s.t.Context())
	must.OK(s.t, err)
	testkit.ExecOn(s.t, lock, "lock table walpost.checkpoint in share mode")
	write(from, to)
	r.Await("Kafka has the events", func() bool { return topic.Has(s.t.Context(), s.brokers, s.name, to) })
	r.End(syscall.SIGKILL)
	s.exec("select pg_terminate_backend(pid, 60000) from pg_stat_activity where datname = current_database() and application_name like 'walpost/%'")
	must.OK(s.t, lock.Rollback(s.t.Context()))
}

// event is the same as in testdata/app. The payload of an event is its number.
func event(n int) outbox.Message {
	return outbox.Message{
		ID: [16]byte{6: 0x40, 8: 0x80, 15: byte(n)}, AggregateType: "order", AggregateID: fmt.Sprint("order-", n%3),
		Version: int64(n+2) / 3, Type: "Changed", SchemaVersion: 1,
	}
}

// write writes the events from..to with the library of this checkout.
func (s *site) write(from, to int) {
	s.t.Helper()
	ctx, conn := s.t.Context(), testkit.Connect(s.t, s.app)
	for n := from; n <= to; n++ {
		m := event(n)
		must.OK(s.t, pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
			return outbox.Write(ctx, tx, &outbox.Event{ID: m.ID, AggregateType: m.AggregateType, AggregateID: m.AggregateID, Version: m.Version, Type: m.Type, Payload: n})
		}))
	}
}
