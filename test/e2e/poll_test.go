package e2e

import (
	"encoding/json"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// noSlots are the settings of a server that gives no slot.
var noSlots = map[string]string{"wal_level": "replica"}

// TestPoll: the server gives no slot, and is of the oldest version. The events arrive, and after a clean stop nothing is done again.
func TestPoll(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := newPolledOutbox(t, testkit.PrivatePostgres(t, pgserver.Options{Major: 13, FsyncOff: true, Settings: noSlots}).DSN("postgres"))
	o.createTopic("order")
	r := o.start()
	r.awaitReady()
	o.insertMany("order", 1, 3_000, 17)
	o.awaitCount("order", 3_000)
	o.awaitPolled()
	r.stop()
	o.insertMany("order", 3_001, 500, 17)
	r = o.start()
	r.await("what was written meanwhile", func(s admin.Status) bool { return s.Published.Events == 500 && s.InFlight.Events == 0 })
	r.stop()
	o.noRepeats("order", 3_500)
}

// TestO5 kills the relay, and then the server, while half of the writers do not wait for the disk. Nothing is
// lost, nothing comes that a crash has taken back, and the order stays.
func TestO5(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	server := testkit.PrivatePostgres(t, pgserver.Options{Settings: noSlots})
	o := newPolledOutbox(t, server.DSN("postgres"))
	o.createTopic("order")
	o.createTopic("hasty")
	r := o.start()
	writers := []*traffic{o.startTraffic("order"), o.withParam("synchronous_commit", "off").startTraffic("hasty")}
	for round := range 3 {
		o.awaitCount("order", 300*(round+1))
		r.kill()
		r = o.start()
		r.awaitPublished(100)
		must.OK(t, server.Kill9(t.Context()))
		must.OK(t, server.StartAgain(t.Context()))
		r.awaitReady()
	}
	for _, w := range writers {
		w.stop()
	}
	o.reconnect()
	o.awaitPolled()
	r.stop()
	repeats := check(t, append(o.read("order"), o.read("hasty")...), o.committed())
	t.Logf("%d events, %d repeats", len(o.committed()), repeats)
	if repeats > 0 {
		t.Errorf("%d repeats", repeats)
	}
}

// TestPollDrills: each drill holds on a server that gives no slot, and leaves only what was there before.
func TestPollDrills(t *testing.T) {
	tier.Long(t, tier.Chaos)
	t.Parallel()
	o := newPolledOutbox(t, testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true, Settings: noSlots}).DSN("postgres"))
	var list struct{ Drills []struct{ Name string } }
	out, _, _ := o.runPlain("drill", "list", "-o", "json")
	if err := json.Unmarshal([]byte(out), &list); err != nil || len(list.Drills) == 0 {
		t.Fatalf("no drills: %v\n%s", err, out)
	}
	for _, d := range list.Drills {
		o.must("drill", "run", d.Name, "--events", "40")
	}
	left := query[string](o, `select string_agg(name, ' ') from (select source from walpost.poll_cursor union select slot from walpost.checkpoint
		union select nspname from pg_namespace where nspname like 'walpost_drill%') l (name)`)
	if left != o.slot+".poll" {
		t.Errorf("after the drills there is: %s", left)
	}
}

// TestPollThroughPgBouncer: the relay and the commands share their sessions with the application, and change nothing in
// them, also where the database has unusual settings. An event that makes no record goes into quarantine, and is published from there.
func TestPollThroughPgBouncer(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	t.Run("default", func(t *testing.T) { pollThroughPgBouncer(t, nil) })
	t.Run("unusual", func(t *testing.T) { pollThroughPgBouncer(t, testkit.UnusualSettings) })
}

func pollThroughPgBouncer(t *testing.T, settings func(*testing.T, *pgx.Conn)) {
	direct := testkit.Postgres(t, kafkaMajor).NewDB(t)
	db := testkit.Connect(t, direct)
	if settings != nil {
		settings(t, db)
	}
	o := newPolledOutbox(t, testkit.PgBouncer(t, direct))
	o.db = db
	o.createTopic("order")
	r := o.start("--retention-published", "24h", "--retention-interval", "1s")
	r.awaitReady()
	r.awaitSaid("cannot delete published rows") // that needs a session of its own
	o.insertMany("order", 1, 2_000, 17)
	o.awaitCount("order", 2_000)
	o.insertMany("missing", 1, 1, 1) // there is no such topic
	r.await("an event that waits for its topic", func(s admin.Status) bool { return s.HoldCount == 1 })
	o.insertMany("order", 2_001, 10, 17)
	o.awaitCount("order", 2_010)
	o.createTopic("missing")
	o.awaitCount("missing", 1)
	o.awaitPolled()
	r.stop()
	o.noRepeats("order", 2_010)
	o.wantCleanPool("the relay")

	o.exec(`insert into walpost.gap (slot, from_lsn, to_lsn, reason, description) select slot, '0/1', '0/2', 'slot_moved', 'moved' from walpost.checkpoint`)
	entry := query[string](o, `insert into walpost.quarantine (slot, state, commit_lsn, ordinal, digest, reason, refusal, event_id, source_table, topic, partition, key, value, is_row, headers, record_time)
		select slot, 'refused', '0/10', 0, gen_random_uuid(), 'MESSAGE_TOO_LARGE', jsonb_build_object('text', 'too large'), 'e1', 'public.outbox_events', 'order', 0, 'a', 'x', false, '[]', now()
		  from walpost.checkpoint returning id::text`)
	for _, command := range []string{
		"init", "check", "status", "kafka-only", "quarantine list", "quarantine show " + entry, "quarantine export", "quarantine replace " + entry + " --key k --plan",
		"quarantine retry --all --plan", "quarantine discard " + entry + " --reason test", "hold add --tenant acme --reason audit", "hold list",
		"maintenance start --reason work", "maintenance stop", "recover --give-up test",
	} {
		if stdout, stderr, code := o.run(strings.Fields(command)...); code != 0 && code != cli.Findings || strings.Contains(stderr, "SQLSTATE") {
			t.Errorf("%s: exit %d\n%s%s", command, code, stdout, stderr)
		}
		o.wantCleanPool(command)
	}
}

// wantCleanPool fails if one of the three server connections of testkit.PgBouncer has state that outlasts a transaction.
func (o *outbox) wantCleanPool(after string) {
	o.t.Helper()
	const leftSQL = `select array(
		select name || ' = ' || setting from pg_settings where source = 'session'
		   and name not in ('client_encoding', 'DateStyle', 'TimeZone', 'standard_conforming_strings', 'application_name') -- PgBouncer sets these for each client
		   and name not in ('transaction_isolation', 'transaction_read_only', 'transaction_deferrable')
		union all select 'an advisory lock' from pg_locks where locktype = 'advisory' and pid = pg_backend_pid()
		union all select 'cursor ' || name from pg_cursors where is_holdable
		union all select 'statement ' || name from pg_prepared_statements
		union all select 'channel ' || pg_listening_channels()
		union all select 'a temporary schema' where pg_my_temp_schema() <> 0)`
	ctx := o.t.Context()
	for range 3 { // the open transactions keep the earlier server connections busy
		conn, err := pgx.Connect(ctx, o.dsn)
		must.OK(o.t, err)
		defer func() { _ = conn.Close(ctx) }()
		tx, err := conn.Begin(ctx)
		must.OK(o.t, err)
		defer func() { _ = tx.Rollback(ctx) }()
		var left []string
		must.OK(o.t, tx.QueryRow(ctx, leftSQL, pgx.QueryExecModeExec).Scan(&left))
		if len(left) > 0 {
			o.t.Fatalf("%s has left in the pool: %q", after, left)
		}
	}
}

// TestPollRole: an administrator runs the SQL of "init --print", twice, and gives the relay's role what it says.
func TestPollRole(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, kafkaMajor).NewDB(t)
	o := bareOutbox(t, dsn, testkit.Kafka(t).Addr())
	o.polled = true
	role := testkit.Unique("relay")
	o.exec("create role " + role + " login")
	t.Cleanup(func() { execAfter(t, dsn, "drop owned by "+role+"; drop role "+role) })
	sql := o.must("init", "--create-table", "--print", "--grant-relay", role)
	o.exec(sql)
	o.exec(sql)
	u, err := url.Parse(dsn)
	must.OK(t, err)
	u.User = url.User(role)
	relay := *o
	relay.dsn = u.String()
	o.createTopic("order")
	r := relay.start()
	r.awaitReady()
	o.insertMany("order", 1, 100, 7)
	o.awaitCount("order", 100)
	o.awaitPolled()
	if s, _ := r.status(); s.Protection != (diagnose.Protection{}) {
		t.Errorf("protection is off: %+v", s.Protection)
	}
	o.exec(`alter table outbox_events enable row level security`)
	o.insertMany("order", 101, 10, 7)
	r.await("what lets the role see the rows", func(s admin.Status) bool { return strings.Contains(value(s.Hint), "alter role ... bypassrls") })
	o.exec("alter role " + role + " bypassrls")
	o.awaitCount("order", 110)
	r.stop()
	o.noRepeats("order", 110)
}

// TestPollFailover: a standby that lacks the newest events is promoted while the relay runs. The cursor went
// back with them. What is committed there afterwards arrives, and the events that only Kafka has are named.
func TestPollFailover(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	primary := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true, Major: 17, Settings: noSlots})
	standby := standbyOf(t, primary, pgserver.StandbyOptions{})
	o := newPolledOutbox(t, primary.DSN("postgres")).viaHosts(primary.Addr(), standby.Addr())
	o.createTopic("order")
	r := o.start()
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	o.awaitPolled()
	must.OK(t, primary.Asynchronous())
	must.OK(t, standby.Detach(t.Context()))
	o.insertMany("order", 11, 5, 3)
	r.awaitPublished(15)
	must.OK(t, primary.Stop(t.Context(), pgserver.Immediate))
	must.OK(t, standby.Promote(t.Context()))
	o.db = testkit.Connect(t, standby.DSN("postgres"))
	o.insertMany("order", 16, 10, 3)
	r.awaitPublished(25)
	o.awaitPolled()
	o.wantKafkaOnly(r, 11, 12, 13, 14, 15)
	r.stop()
	o.noRepeats("order", 25)
}

// TestPollSameRecords: both sources make the same records of a row, byte by byte.
func TestPollSameRecords(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	slot := newOutbox(t, kafkaMajor)
	other := *slot
	other.polled, other.prefix = true, testkit.Unique("polled")
	other.must("init")
	slot.createTopic("order")
	other.createTopic("order")
	slot.exec(`set timezone = 'Asia/Kolkata'; set datestyle = 'German'`)
	slot.exec(`alter database ` + pgx.Identifier{query[string](slot, `select current_database()`)}.Sanitize() + ` set datestyle = 'SQL, DMY'`)
	first, second := slot.start(), other.start()
	first.awaitReady()
	second.awaitReady()
	slot.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at, tenant_id, traceparent, headers)
		select gen_random_uuid(), 'order', 'ключ ' || n, n, 'Größe', jsonb_build_object('n', n, 'x', 0.1::float8 / n, 'text', E'a"b\\c\n€'), timestamptz '2026-03-04 05:06:07.089+03' + n * interval '1 ms',
		       case when n % 2 = 0 then 'tenant' end, '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01', '{"source": "test", "number": 1}'
		  from generate_series(1, 50) n`)
	slot.awaitCount("order", 50)
	other.awaitCount("order", 50)
	type record struct {
		Key, Value string
		Headers    any
	}
	byID := func(o *outbox) map[string]record {
		all := make(map[string]record)
		for _, r := range o.read("order") {
			all[eventID(r)] = record{string(r.Key), string(r.Value), r.Headers}
		}
		return all
	}
	if diff := cmp.Diff(byID(slot), byID(&other)); diff != "" {
		t.Errorf("records differ (-slot +poll):\n%s", diff)
	}
}

// TestPollSwitch goes to a slot and back under load, and deletes the cursor in SQL. A cursor that is recreated without a slot has a gap.
func TestPollSwitch(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	polled := newPolledOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	slot := *polled
	slot.polled = false
	polled.createTopic("order")
	load := polled.startLoad("order", 1, 5, 17)
	r := polled.start()
	r.awaitPublished(100)

	// A shell that only lacks the source is not led to a slot.
	for _, command := range [][]string{{"status"}, {"recover", "--plan"}, {"init"}} {
		if _, stderr, code := slot.run(command...); code != 2 || !strings.Contains(stderr, "add --source poll") || strings.Contains(stderr, "does not exist") {
			t.Errorf("%s without a source: exit %d\n%s", command, code, stderr)
		}
	}
	slot.must("init", "--source", "slot")
	polled.awaitCount("order", load.count()+100)
	r.stop()
	polled.exec("delete from walpost.poll_cursor")
	slot.must("init")
	r = slot.start()
	r.awaitPublished(100)
	r.awaitReady()

	polled.must("init")
	slot.must("drain")
	r.stop()
	r = polled.start()
	r.awaitPublished(100)
	slot.must("slot", "drop", "--reason", "switched")
	written := load.stop()
	polled.awaitPolled()
	polled.must("status")
	r.stop()

	polled.exec("delete from walpost.poll_cursor")
	polled.exec("update walpost.checkpoint set lsn = lsn - (lsn - '0/0') % 8 + 4") // the new cursor still counts as moved
	if stdout, stderr, code := polled.run("init"); code != 0 || !strings.Contains(stderr, "walpost replay") || strings.Contains(stdout+stderr, "--snapshot") {
		t.Errorf("init does not name one way to fill the gap: exit %d\n%s%s", code, stdout, stderr)
	}
	r = polled.start()
	r.awaitReason("gap")
	if _, stderr, code := polled.runJSON("status"); code == 0 || !strings.Contains(stderr, "recreated") {
		t.Errorf("exit %d, and no word of the new cursor:\n%s", code, stderr)
	}
	if out := polled.must("recover", "--give-up", "nothing was written"); !strings.Contains(out, "walpost verify") {
		t.Errorf("nothing says how to find out whether events are missing: %s", out)
	}
	polled.must("status")
	r.stop()
	polled.inOrder("order", written)
}

// TestPollCleanup: the relay's cursor tells what may go. What is published, and then deleted, is proven all the same.
func TestPollCleanup(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	// Long transactions in other databases of a server keep the cleanup waiting.
	o := newPolledOutbox(t, testkit.PrivatePostgres(t, pgserver.Options{Major: 13, FsyncOff: true, Settings: noSlots}).DSN("postgres"))
	o.createTopic("order")
	o.insertOld("order", 1, 200, 7)
	r := o.start("--retention-published", "24h", "--retention-interval", "1s")
	o.awaitCount("order", 200)
	o.insertOld("order", 201, 2, 7) // the newest rows stay
	testkit.Await(t, "the published rows to go", func() bool { return o.rows() == 2 })
	o.awaitPolled()
	r.stop()
	o.insertOld("order", 203, 10, 7) // no relay publishes them
	o.insertOld("order", 213, 10, 7)
	if plan := o.must("replay", "--plan", "--from", "100h"); !strings.Contains(plan, "has not published yet") {
		t.Errorf("it is not said that replay leaves the waiting events out: %s", plan)
	}
	out := o.must("cleanup", "--retention-published", "24h")
	if o.rows() != 22 {
		t.Errorf("%d rows are left: %s", o.rows(), out)
	}
	r = o.start()
	o.awaitCount("order", 222)
	o.awaitPolled()
	o.must("verify", "--settle", "0s")
	r.stop()
	o.noRepeats("order", 222)
}

// TestPollPartitions: the table has partitions, and events in all of them.
func TestPollPartitions(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for _, major := range []int{13, kafkaMajor} {
		t.Run(fmt.Sprint(major), func(t *testing.T) {
			t.Parallel()
			o := bareOutbox(t, testkit.Postgres(t, major).NewDB(t), testkit.Kafka(t).Addr())
			o.polled = true
			o.exec(`create table outbox_events (seq bigint generated always as identity, event_id uuid not null, aggregate_type text not null, aggregate_id text not null,
				event_type text not null, payload jsonb not null, occurred_at timestamptz not null, created_at timestamptz not null default now(),
				unique (event_id, created_at)) partition by range (created_at)`)
			o.exec(`create table past partition of outbox_events for values from (minvalue) to ('2026-01-01'); create table present partition of outbox_events default`)
			o.must("init")
			o.createTopic("order")
			r := o.start()
			r.awaitReady()
			load := o.startLoad("order", 1, 5, 17)
			o.awaitUnderWay("order", 1_000)
			r.kill()
			r = o.start()
			r.awaitPublished(100)
			written := load.stop()
			o.awaitPolled()
			r.stop()
			o.noRepeats("order", written)
			o.must("verify", "--settle", "0s")
		})
	}
}

// TestPollTwoTables: each table has a relay and a cursor of its own, in one database.
func TestPollTwoTables(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	first := newPolledOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	if _, stderr, code := first.run("run", "--table", "public.other"); code != 2 || !strings.Contains(stderr, "run one relay for each table") {
		t.Errorf("exit %d: %s", code, stderr)
	}
	second := *first
	second.slot, second.prefix, second.table = testkit.Unique("second"), testkit.Unique("second"), "public.other_events"
	second.must("init", "--create-table")
	var relays []*relay
	for _, o := range []*outbox{first, &second} {
		o.createTopic("order")
		relays = append(relays, o.start())
	}
	first.insertMany("order", 1, 300, 7)
	second.insertMany("order", 1, 200, 7)
	first.awaitCount("order", 300)
	second.awaitCount("order", 200)
	for _, r := range relays {
		r.stop()
	}
	first.noRepeats("order", 300)
	second.noRepeats("order", 200)
}

// TestPollAnotherTable: rows wait while another table takes the name of theirs. That is a gap, and an operator
// publishes them. The server gives no slot.
func TestPollAnotherTable(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for major, stopped := range map[int]bool{13: true, kafkaMajor: false} {
		t.Run(fmt.Sprintf("%d, stopped=%t", major, stopped), func(t *testing.T) {
			t.Parallel()
			anotherTable(t, major, stopped)
		})
	}
}

func anotherTable(t *testing.T, major int, stopped bool) {
	o := newPolledOutbox(t, testkit.PrivatePostgres(t, pgserver.Options{Major: major, FsyncOff: true, Settings: noSlots}).DSN("postgres"))
	o.createTopic("order")
	r := o.start()
	o.insertMany("order", 1, 10, 3)
	o.awaitCount("order", 10)
	o.awaitPolled()
	if stopped {
		r.stop()
	}
	o.exec("begin") // a relay that runs does not see these rows before the table has another name
	o.insertMany("order", 11, 5, 3)
	o.exec("alter table outbox_events rename to old_events; create table outbox_events (like old_events including all)")
	o.exec("commit")
	if stopped {
		r = o.start()
	}
	o.insertMany("order", 16, 5, 3)
	o.awaitCount("order", 15)
	testkit.Await(t, "a gap", func() bool {
		stdout, stderr, code := o.run("status")
		return code != 0 && strings.Contains(stdout+stderr, "another table has replaced")
	})
	o.awaitPolled()
	o.must("replay", "--from", "1h")
	seen := make(map[string]bool)
	for _, record := range o.read("order") {
		seen[eventID(record)] = true
	}
	if len(seen) != 20 {
		t.Errorf("%d events are in Kafka", len(seen))
	}
	o.must("recover", "--give-up", "published again")
	o.must("status")
	r.stop()
}

// TestPollMoved: the table gets another name or schema. With the option that the hints name, the relay goes on where it was.
func TestPollMoved(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	for name, sql := range map[string]string{
		"app.outbox_events": "create schema app; alter table outbox_events set schema app",
		"public.events":     "alter table outbox_events rename to events",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newPolledOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
			o.createTopic("order")
			r := o.start()
			o.insertMany("order", 1, 10, 3)
			o.awaitCount("order", 10)
			o.awaitPolled()
			r.stop()
			o.insertMany("order", 11, 5, 3)
			o.exec(sql)
			if _, stderr, code := o.runJSON("status"); code == 0 || !strings.Contains(stderr, "--table "+name) {
				t.Errorf("exit %d: %s", code, stderr)
			}
			o.table = name
			if name == "public.events" {
				o.must("init")
			}
			r = o.start()
			o.awaitCount("order", 15)
			o.awaitPolled()
			o.must("status")
			r.stop()
			o.noRepeats("order", 15)
		})
	}
}

// TestPollUpgraded: pg_upgrade gives the server another system identifier. With the statements of the error, the relay goes on, and
// there is no gap.
func TestPollUpgraded(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := newPolledOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	o.createTopic("order")
	r := o.start()
	o.insertMany("order", 1, 10, 3)
	o.awaitCount("order", 10)
	o.awaitPolled()
	r.stop()
	o.exec("update walpost.poll_cursor set system_identifier = '7'")
	o.exec("update walpost.checkpoint set system_identifier = '7', written_by = pg_current_xact_id()")
	o.insertMany("order", 11, 5, 3)
	_, stderr, code := o.run("run")
	_, hint, _ := strings.Cut(stderr, "the ids remain valid: ")
	sql, _, ok := strings.Cut(hint, "; after a dump")
	if code != 4 || !ok {
		t.Fatalf("exit %d: %s", code, stderr)
	}
	o.exec(sql)
	r = o.start()
	o.awaitCount("order", 15)
	o.awaitPolled()
	o.must("status")
	r.stop()
	o.noRepeats("order", 15)
}

// TestPollMarks: a loop of the application polls a table that may not be altered. The relay takes the loop's place.
func TestPollMarks(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := bareOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t), testkit.Kafka(t).Addr())
	o.polled = true
	o.exec(`create table outbox_events (id bigserial primary key, event_id uuid not null unique, aggregate_type text not null, aggregate_id text not null,
		event_type text not null, payload jsonb not null, occurred_at timestamptz not null, created_at timestamptz not null default now(), published_at timestamptz)`)
	const mark = "--mark-column=published_at"
	if _, stderr, code := o.run("run", mark); code != 4 && !strings.Contains(stderr, "walpost init --source poll") {
		t.Errorf("without a cursor: exit %d\n%s", code, stderr)
	}
	before := query[string](o, "select string_agg(attname, ',' order by attnum) from pg_attribute where attrelid = 'outbox_events'::regclass")
	o.must("init", mark)
	o.createTopic("order")
	r := o.start(mark)
	load := o.startLoad("order", 1, 5, 17)
	o.awaitUnderWay("order", 1_000)
	r.kill()
	r = o.start(mark)
	r.awaitPublished(100)
	written := load.stop()
	testkit.Await(t, "all marks", func() bool {
		return query[bool](o, "select not exists (select from outbox_events where published_at is null)")
	})
	o.noRepeats("order", written)
	o.exec("insert into walpost.gap (slot, from_lsn, reason, description) select source, '0/1', 'kafka_lost', 'a test' from walpost.poll_cursor")
	_, stderr, _ := o.runJSON("status", mark)
	again := regexp.MustCompile(`update \S+ set \S+ = null where \S+ >= 'TIME'`).FindString(stderr)
	if again == "" {
		t.Fatalf("no statement is named that publishes events again: %s", stderr)
	}
	o.exec(strings.ReplaceAll(again, "TIME", "-infinity"))
	o.awaitCount("order", 2*written)
	o.must("recover", mark, "--give-up", "published again")
	r.stop()
	if after := query[string](o, "select string_agg(attname, ',' order by attnum) from pg_attribute where attrelid = 'outbox_events'::regclass"); after != before {
		t.Errorf("the table had the columns %s, and has %s", before, after)
	}
	for _, command := range []string{"verify", "replay", "cleanup"} {
		if _, stderr, code := o.run(command, mark); code != 2 || !strings.Contains(stderr, "docs/polling.md") {
			t.Errorf("%s: exit %d\n%s", command, code, stderr)
		}
	}
}
