package e2e

import (
	"cmp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// outbox is a database of its own with an outbox table, a publication, a slot
// and a topic prefix that no other test uses.
type outbox struct {
	t       *testing.T
	dsn     string // for the test; the relay's may differ
	brokers []string
	slot    string // name of the slot, and of the publication
	prefix  string // of the topics
	table   string
	source  string // empty: the default
	polled  bool   // there is a cursor in place of publication and slot
	db      *pgx.Conn

	publication string // empty: it has the slot's name
}

// newOutbox makes one on the shared servers, with the seed's table.
func newOutbox(t *testing.T, major int) *outbox {
	t.Helper()
	return newOutboxAt(t, testkit.Postgres(t, major).NewDB(t), testkit.Kafka(t).Addr())
}

// newOutboxAt makes one in a database that is there already.
func newOutboxAt(t *testing.T, dsn string, brokers []string) *outbox {
	t.Helper()
	o := bareOutbox(t, dsn, brokers)
	o.must("init", "--create-table")
	// Tests write rows that make no event, as other tables may have them.
	o.exec(`alter table outbox_events drop constraint if exists outbox_events_aggregate_type_check`)
	return o
}

// bareOutbox has nothing made yet.
func bareOutbox(t *testing.T, dsn string, brokers []string) *outbox {
	t.Helper()
	name := testkit.Unique("e2e")
	return &outbox{
		t: t, dsn: dsn, brokers: brokers, slot: name, prefix: name, table: "public.outbox_events",
		db: testkit.Connect(t, dsn),
	}
}

// flags are the ones that every command of the test gets.
func (o *outbox) flags() []string {
	flags := []string{
		"--slot", o.slot, "--publication", cmp.Or(o.publication, o.slot),
		"--topic", o.prefix + ".<aggregate_type>",
	}
	if len(o.brokers) > 0 {
		flags = append(flags, "--brokers", strings.Join(o.brokers, ","))
	}
	if o.polled {
		flags = append(flags, "--source", "poll")
	}
	if o.dsn != "" { // else the environment has it
		flags = append(flags, "--dsn", o.dsn)
	}
	if o.source != "" {
		flags = append(flags, "--source", o.source)
	}
	if o.table != "" { // else a file names the tables
		flags = append(flags, "--table", o.table)
	}
	return flags
}

func (o *outbox) exec(sql string, args ...any) {
	o.t.Helper()
	testkit.ExecOn(o.t, o.db, sql, args...)
}

// partitioned is an outbox with two partitions, and a relay that has published ten events of each:
// insertOld writes to outbox_old, and insertMany to outbox_new.
func partitioned(t *testing.T, major int) (*outbox, *relay) {
	t.Helper()
	o := bareOutbox(t, testkit.Postgres(t, major).NewDB(t), testkit.Kafka(t).Addr())
	o.exec(`create table outbox_events (seq bigserial, event_id uuid, aggregate_type text, aggregate_id text, event_type text, payload jsonb, occurred_at timestamptz,
		created_at timestamptz default now(), unique (event_id, created_at)) partition by range (created_at)`)
	o.exec(`do $$ begin
		execute format('create table outbox_old partition of outbox_events for values from (%L) to (%L)', now() - interval '9 days', now() - interval '30 hours');
		execute format('create table outbox_new partition of outbox_events for values from (%L) to (%L)', now() - interval '30 hours', now() + interval '9 days');
	end $$`)
	o.must("init")
	o.createTopic("order")
	r := o.start("--poll-interval", "1s")
	o.insertOld("order", 1, 10, 3)
	o.insertMany("order", 11, 10, 3)
	r.awaitPublished(20)
	o.awaitConfirmed()
	testkit.Await(t, "the relay to have counted deleted rows", func() bool {
		return query[bool](o, `select deleted is not null from walpost.checkpoint where slot = $1`, o.slot)
	})
	return o, r
}

// another is the outbox with a second table.
func (o *outbox) another(sql string) *outbox {
	o.statements(sql)
	second := *o
	second.table = "public.outbox_v2"
	return &second
}

// privateOutbox is one on a server that the test may stop.
func privateOutbox(t *testing.T, opts pgserver.Options) (*outbox, *pgserver.Server) {
	t.Helper()
	opts.FsyncOff = true // servers are killed here, machines are not
	server := testkit.PrivatePostgres(t, opts)
	return newOutboxAt(t, server.DSN("postgres"), testkit.Kafka(t).Addr()), server
}

// newPolledOutbox is one that is read with queries.
func newPolledOutbox(t *testing.T, dsn string) *outbox {
	t.Helper()
	return bareOutbox(t, dsn, testkit.Kafka(t).Addr()).initAs("poll")
}

// beforeSlot is an outbox with rows, a topic and no slot.
func beforeSlot(t *testing.T, dsn string, rows int) *outbox {
	t.Helper()
	o := bareOutbox(t, dsn, testkit.Kafka(t).Addr())
	o.createTopic("order")
	o.must("init", "--create-table")
	o.dropSlot()
	o.exec(`delete from walpost.checkpoint`) // it was never there
	if rows > 0 {
		o.insertMany("order", 1, rows, 97)
	}
	return o
}

// outboxOf makes an outbox of a source on the shared servers.
func outboxOf(t *testing.T, source string) *outbox {
	t.Helper()
	return bareOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t), testkit.Kafka(t).Addr()).initAs(source)
}
