package e2e

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/command/drill/judge"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/runner"
	"github.com/walpost/walpost/internal/testkit/topic"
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

// run runs a command of the binary to its end.
func (o *outbox) run(args ...string) (stdout, stderr string, code int) {
	o.t.Helper()
	return o.runPlain(append(args, o.flags()...)...)
}

// runPlain runs a command of the binary, without the outbox's own flags.
func (o *outbox) runPlain(args ...string) (stdout, stderr string, code int) {
	o.t.Helper()
	if len(args) > 0 && args[0] == "run" { // another test may have the default port; a later flag wins
		args = slices.Concat([]string{"run", "--admin-listen", "127.0.0.1:0"}, args[1:])
	}
	ran, err := runner.Command(testkit.Context(o.t), binary(o.t, false), nil, args...)
	if ran.Code < 0 {
		o.t.Fatal(err)
	}
	return plain(ran.Stdout, args), plain(ran.Stderr, args), ran.Code
}

// plain takes out of a text what walpost adds to the commands in its hints: those of the process's own flags that tell which relay
// is meant.
func plain(text string, args []string) string {
	all, without := "", "" // a command that names the source itself gets the others
	for _, name := range []string{"config", "debezium", "worker", "source", "slot", "publication", "mark-column", "shares", "table"} {
		added := ""
		for i, arg := range args {
			value, given := strings.CutPrefix(arg, "--"+name+"=")
			if arg == "--"+name && i+1 < len(args) {
				value, given = args[i+1], true
			}
			switch {
			case !given:
			case name == "table" && !strings.Contains(value, "."):
				added += " --table public." + value
			case name == "table":
				added += " --table " + value
			default: // the last one wins
				added = " --" + name + " " + value
			}
		}
		if all += added; name != "source" {
			without += added
		}
	}
	for _, added := range []string{all, without} {
		if added != "" {
			text = strings.ReplaceAll(text, added, "")
		}
	}
	return text
}

// must is run for what has to succeed.
func (o *outbox) must(args ...string) string {
	o.t.Helper()
	stdout, stderr, code := o.run(args...)
	if code != 0 {
		o.t.Fatalf("walpost %s: exit %d\n%s%s", strings.Join(args, " "), code, stdout, stderr)
	}
	return stdout
}

func (o *outbox) exec(sql string, args ...any) {
	o.t.Helper()
	testkit.ExecOn(o.t, o.db, sql, args...)
}

// event is what a test writes and expects.
type event struct {
	id, aggregateType, aggregateID string
	n                              int // in the payload, ascending per aggregate
}

func (e event) payload() string { return fmt.Sprintf(`{"n": %d}`, e.n) }

func newEvent(aggregateType, aggregateID string, n int) event {
	return event{uuid.NewString(), aggregateType, aggregateID, n}
}

// querier is a connection or a transaction.
type querier interface {
	Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error)
}

// insert writes events in one transaction.
func (o *outbox) insert(events ...event) {
	o.t.Helper()
	tx, err := o.db.Begin(o.t.Context())
	must.OK(o.t, err)
	o.insertIn(tx, events...)
	must.OK(o.t, tx.Commit(o.t.Context()))
}

func (o *outbox) insertIn(q querier, events ...event) {
	o.t.Helper()
	for _, e := range events {
		_, err := q.Exec(o.t.Context(), `insert into `+o.table+` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
			values ($1, $2, $3, 'Created', $4, now())`, e.id, e.aggregateType, e.aggregateID, e.payload())
		must.OK(o.t, err)
	}
}

// insertMany writes rows n0 … n0+count-1 of one aggregate type in one
// transaction, over so many aggregates; their payload is {"n": n, "pad": …}.
func (o *outbox) insertMany(aggregateType string, n0, count, aggregates int) {
	o.t.Helper()
	if o.source == "message" {
		o.emitMany(o.db, aggregateType, n0, count, aggregates)
		return
	}
	o.exec(`insert into `+o.table+` (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select gen_random_uuid(), $1, (n % $2)::text, 'Created', jsonb_build_object('n', n, 'pad', repeat('x', 100)), now()
		from generate_series($3::int, $4::int) n`, aggregateType, aggregates, n0, n0+count-1)
}

func (o *outbox) topic(aggregateType string) string { return o.prefix + "." + aggregateType }

// createTopic makes the topic of an aggregate type; the relay does not.
func (o *outbox) createTopic(aggregateType string) string {
	o.t.Helper()
	name := o.topic(aggregateType)
	testkit.CreateTopic(o.t, o.brokers, name, 0)
	return name
}

// deleteTopic deletes the topic of an aggregate type.
func (o *outbox) deleteTopic(aggregateType string) {
	o.t.Helper()
	testkit.DeleteTopic(o.t, o.brokers, o.topic(aggregateType))
}

// read returns what has arrived for an aggregate type.
func (o *outbox) read(aggregateType string) []topic.Record {
	o.t.Helper()
	return testkit.ReadAll(o.t, o.brokers, o.topic(aggregateType))
}

// awaitCount waits until at least n records have arrived.
func (o *outbox) awaitCount(aggregateType string, n int) {
	o.t.Helper()
	testkit.Await(o.t, fmt.Sprintf("%d records in %s", n, o.topic(aggregateType)), func() bool {
		return topic.Has(o.t.Context(), o.brokers, o.topic(aggregateType), n)
	})
}

// awaitUnderWay waits for about n records. It reads none, so a fault that follows still comes while the relay publishes.
func (o *outbox) awaitUnderWay(aggregateType string, n int) {
	o.t.Helper()
	testkit.Await(o.t, fmt.Sprintf("%d offsets in %s", n, o.topic(aggregateType)), func() bool {
		have, err := topic.Count(o.t.Context(), o.brokers, o.topic(aggregateType))
		return err == nil && have >= int64(n)
	})
}

// number is the n of a payload.
func number(t *testing.T, r topic.Record) int {
	t.Helper()
	var p struct{ N int }
	if err := json.Unmarshal(r.Value, &p); err != nil {
		t.Fatalf("payload %q: %v", r.Value, err)
	}
	return p.N
}

// check verifies that records are exactly events (first copies in order per
// aggregate), each key in one partition, and returns how many came more than
// once.
func check(t *testing.T, records []topic.Record, events []event) (repeats int) {
	t.Helper()
	events = slices.SortedStableFunc(slices.Values(events), func(a, b event) int { return a.n - b.n })
	numbers := make(map[string]int, len(events))
	for i, e := range events {
		numbers[e.id] = i + 1
	}
	return checkOrder(t, records, len(events), func(r topic.Record) int {
		n := numbers[eventID(r)]
		if n > 0 {
			if e := events[n-1]; string(r.Key) != e.aggregateID || string(r.Value) != e.payload() {
				t.Errorf("event %s: key %q, value %q; want %q, %q", e.id, r.Key, r.Value, e.aggregateID, e.payload())
			}
		}
		return n
	})
}

// checkNumbers verifies n0 … n0+count-1 of insertMany the same way.
func checkNumbers(t *testing.T, records []topic.Record, count int) (repeats int) {
	t.Helper()
	return checkOrder(t, records, count, func(r topic.Record) int { return number(t, r) })
}

// checkOrder is the part of both that does not depend on what tells the number of a record's event.
func checkOrder(t *testing.T, records []topic.Record, count int, numberOf func(topic.Record) int) (repeats int) {
	t.Helper()
	j, place := judge.New(count), make(map[string]int)
	for _, r := range records {
		key, n := r.Topic+"/"+string(r.Key), numberOf(r)
		switch j.Record(key, n) {
		case judge.Stranger:
			t.Errorf("record %s of %s, number %d, was never committed", eventID(r), r.Topic, n)
			continue
		case judge.Late:
			t.Errorf("key %s: event %d behind %d", key, n, j.Newest(key))
		}
		if p, ok := place[key]; ok && p != r.Partition {
			t.Errorf("key %s is in partitions %d and %d", key, p, r.Partition)
		}
		place[key] = r.Partition
	}
	if missing := j.Missing(); len(missing) > 0 {
		t.Errorf("%d of %d events are missing, first those with the numbers %v", len(missing), count, missing[:min(len(missing), 20)])
	}
	return j.Count(judge.Repeat)
}

// confirmed waits until the slot has confirmed everything that is in the WAL
// now.
func (o *outbox) awaitConfirmed() {
	o.t.Helper()
	if o.polled {
		o.awaitPolled()
		return
	}
	var now string
	must.OK(o.t, o.db.QueryRow(o.t.Context(), `select pg_current_wal_insert_lsn()::text`).Scan(&now))
	testkit.Await(o.t, "confirmation of "+now, func() bool {
		var ok bool
		err := o.db.QueryRow(o.t.Context(), `select confirmed_flush_lsn >= $1::pg_lsn from pg_replication_slots where slot_name = $2`, now, o.slot).Scan(&ok)
		return err == nil && ok
	})
}
