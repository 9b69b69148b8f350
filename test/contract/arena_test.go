package contract

import (
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/topic"
	"github.com/walpost/walpost/outbox"
)

const (
	accounts   = 7
	partitions = 3
)

// arena is what one example is put into: a database, a topic and a group of its own.
type arena struct {
	t       *testing.T
	example command
	url     string // as the examples get it
	writer  string // the role under which an example writes
	dsn     string
	brokers []string
	name    string // of slot, publication, consumer and group
	topic   string
	source  []string // the flags that give walpost its database and mapping
	db      *pgx.Conn
	kafka   *kgo.Client
}

func newArena(t *testing.T, e command) *arena {
	t.Helper()
	return newArenaWith(t, e, "--create-table")
}

// newArenaWith takes the flags of walpost init.
func newArenaWith(t *testing.T, e command, flags ...string) *arena {
	t.Helper()
	a := newArenaOn(t, e, testkit.Kafka(t).Addr(), flags...)
	testkit.CreateTopic(t, a.brokers, a.topic, partitions)
	return a
}

// newArenaOn returns an arena on the given brokers, whose topic does not exist yet.
func newArenaOn(t *testing.T, e command, brokers []string, flags ...string) *arena {
	t.Helper()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	name := testkit.Unique("contract")
	a := &arena{
		t: t, example: e, dsn: dsn, url: asURL(t, dsn), brokers: brokers,
		name: name, topic: name + ".account", db: testkit.Connect(t, dsn),
		source: []string{"--dsn", dsn, "--slot", name, "--publication", name, "--topic", name + ".<aggregate_type>"},
	}
	client, err := kgo.NewClient(
		kgo.SeedBrokers(a.brokers...),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), // as walpost; some clients have no other
	)
	must.OK(t, err)
	t.Cleanup(client.Close)
	a.kafka = client
	a.awaitCoordinator()

	a.writer = createRole(t, dsn)
	a.walpost(append([]string{"init", "--grant-writer", a.writer}, flags...)...).must(0)
	if e.install != nil {
		e.install(a)
	} else {
		a.migrate()
	}
	a.exec(`create table account (id text primary key, balance bigint not null default 0, version bigint not null default 0)`)
	a.exec(`grant select, update on account to ` + a.writer)
	a.exec(`create table account_view (id text primary key, balance bigint not null, events bigint not null)`)
	if slices.ContainsFunc(e.env, func(v string) bool { return strings.HasPrefix(v, "BREAK=") }) {
		// The server would refuse some of the mistakes before the oracle sees them.
		a.exec(`drop index outbox_events_versions`)
	}
	a.exec(atWork)
	a.exec(`create trigger work before insert or update on account_view for each row execute function work()`)
	a.exec(`insert into account (id) select 'acct-' || i from generate_series(0, $1 - 1) i`, accounts)
	return a
}

// migrate creates or upgrades the consumer's tables.
func (a *arena) migrate() {
	_, err := outbox.Migrate(a.t.Context(), a.db, outbox.MigrateOptions{})
	must.OK(a.t, err)
}

// createRole creates a role without privileges, whose password is its name.
func createRole(t *testing.T, dsn string) string {
	t.Helper()
	role := testkit.Unique("shop_app")
	testkit.Exec(t, dsn, fmt.Sprintf("create role %[1]s login password '%[1]s'", role))
	return role
}

// atWork makes an effect take a moment, so that a consumer can be caught in the middle.
const atWork = `create or replace function work() returns trigger language plpgsql as $$ begin perform pg_sleep(0.01); return new; end $$`

// asURL is the connection string in the form that every language's driver knows.
func asURL(t *testing.T, dsn string) string {
	t.Helper()
	config, err := pgx.ParseConfig(dsn)
	must.OK(t, err)
	u := url.URL{
		Scheme: "postgres", Host: net.JoinHostPort(config.Host, strconv.Itoa(int(config.Port))),
		Path: "/" + config.Database, User: url.User(config.User), RawQuery: "sslmode=disable",
	}
	if config.Password != "" {
		u.User = url.UserPassword(config.User, config.Password)
	}
	return u.String()
}

// must fails the test if the process does not end like this: it is not the
// example's.
func (p *process) must(code int) {
	p.t.Helper()
	must.OK(p.t, p.exit(code))
}

// walpost starts the real program.
func (a *arena) walpost(args ...string) *process {
	a.t.Helper()
	all := append([]string{program(a.t, "./cmd/walpost")}, args...)
	all = append(all, a.source...)
	return startWalpost(a.t, append(all, "--brokers", strings.Join(a.brokers, ","))...)
}

// start starts the example.
func (a *arena) start(args ...string) *process {
	a.t.Helper()
	all := append([]string{
		"DATABASE_URL=" + a.url,
		"KAFKA_BROKERS=" + strings.Join(a.brokers, ","),
		"TOPIC=" + a.topic,
		"CONSUMER=" + a.name,
	}, a.example.env...)
	return startProcess(a.t, all, append(append([]string{}, a.example.run...), args...)...)
}

// startWriter starts the example's writer under the production role.
func (a *arena) startWriter(count, first int) *process {
	a.t.Helper()
	restricted := a.as(a.writer)
	if usesRunner(a.example.name) { // the runner's program only consumes
		restricted.example = examples[0].prepare(a.t)
	}
	return restricted.start("write", strconv.Itoa(count), strconv.Itoa(first))
}

// as returns a copy of the arena whose examples log in as a role of createRole.
func (a *arena) as(role string) *arena {
	u, err := url.Parse(a.url)
	must.OK(a.t, err)
	u.User = url.UserPassword(role, role)
	restricted := *a
	restricted.url = u.String()
	return &restricted
}

func (a *arena) exec(sql string, args ...any) {
	a.t.Helper()
	testkit.ExecOn(a.t, a.db, sql, args...)
}

// number runs a query for one number.
func (a *arena) number(sql string, args ...any) (n int) {
	a.t.Helper()
	if err := a.db.QueryRow(a.t.Context(), sql, args...).Scan(&n); err != nil {
		a.t.Fatalf("%s: %v", sql, err)
	}
	return n
}

// relay lets walpost publish what is in the outbox, and stops it.
func (a *arena) relay() {
	a.t.Helper()
	a.publish(a.number(`select count(*) from outbox_events`))
}

// publish runs walpost until the topic has so many records.
func (a *arena) publish(events int, flags ...string) {
	a.t.Helper()
	run := a.walpost(append([]string{"run", "--admin-listen", "127.0.0.1:0"}, flags...)...)
	testkit.AwaitWithin(a.t, patience, fmt.Sprintf("%d published events", events), func() bool {
		if !run.Running() {
			a.t.Fatalf("walpost has ended:\n%s", run.output())
		}
		return topic.Has(a.t.Context(), a.brokers, a.topic, events)
	})
	must.OK(a.t, run.Signal(syscall.SIGTERM))
	run.must(0)
}

// repeat appends records to the topic once more, each to its partition.
func (a *arena) repeat(records []topic.Record) {
	a.t.Helper()
	var again []*kgo.Record
	for _, r := range records {
		record := &kgo.Record{Topic: a.topic, Partition: int32(r.Partition), Key: r.Key, Value: r.Value, Timestamp: r.Time}
		for _, h := range r.Headers {
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: h.Key, Value: h.Value})
		}
		again = append(again, record)
	}
	if err := a.kafka.ProduceSync(a.t.Context(), again...).FirstErr(); err != nil {
		a.t.Fatalf("append to the topic: %v", err)
	}
}

func (a *arena) records() []topic.Record {
	a.t.Helper()
	return testkit.ReadAll(a.t, a.brokers, a.topic)
}
