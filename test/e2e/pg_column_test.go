package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestPayloadColumnDropped follows the hints to the end, after a row was written while the table had no payload
// column. The column comes back empty in all older rows, and none of them becomes a tombstone.
func TestPayloadColumnDropped(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.singleTopic("order")
	const insert = `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, occurred_at`
	write := func(n int) {
		o.exec(insert+`, payload) values (gen_random_uuid(), 'order', 'a', 'Made', now(), jsonb_build_object('n', $1::int))`, n)
	}
	const bare = insert + `) values (gen_random_uuid(), 'order', $1, 'Made', now())`
	r := o.start()
	write(1)
	r.awaitPublished(1)
	o.exec(`alter table outbox_events drop payload`)
	o.exec(bare, "a")
	hint := value(r.awaitReason("mapping").Hint)
	for _, step := range []string{"add it again", `"A mapped column was dropped" in docs/troubleshooting.md`, "--to "} {
		if !strings.Contains(hint, step) {
			t.Fatalf("the hint lacks %q: %s", step, hint)
		}
	}
	o.exec(`alter table outbox_events add payload jsonb`)
	write(3)
	o.exec(bare, "deleted") // this tombstone is meant
	o.exec(`alter table outbox_events disable trigger walpost_append_only;
		update outbox_events set occurred_at = occurred_at where payload is null and aggregate_id = 'a';
		alter table outbox_events enable always trigger walpost_append_only`) // hides the age of the emptied rows
	r.stop()
	o.must("slot", "advance", "--leave-gap")
	o.awaitOlderTransactions()
	r = o.start()
	if _, stderr, code := o.run("recover", "--wait", "1m"); code == 0 || !strings.Contains(stderr, "older than its column payload") || !strings.Contains(stderr, "walpost_append_only") {
		t.Errorf("recover: exit %d\n%s", code, stderr)
	}
	r.await("the gap", func(s admin.Status) bool { return value(s.Reason) == "gap" })
	if _, stderr, code := o.run("replay", "--from", "1h"); code == 0 || !strings.Contains(stderr, "3 rows of public.outbox_events may be older") {
		t.Errorf("replay: exit %d\n%s", code, stderr)
	}
	values := func() string {
		var all []string
		for _, rec := range o.read("order") {
			all = append(all, string(rec.Key)+" "+string(rec.Value))
		}
		return strings.Join(all, ", ")
	}
	if got, want := values(), `a {"n": 1}, a {"n": 3}`; got != want {
		t.Fatalf("records: %s\nwant:    %s", got, want)
	}

	o.exec(`alter table outbox_events disable trigger walpost_append_only;
		update outbox_events set payload = jsonb_build_object('n', seq) where payload is null and aggregate_id = 'a';
		alter table outbox_events enable always trigger walpost_append_only`)
	o.says(3, "walpost: filled", "recover", "--wait", "1m")
	o.exec(`comment on column outbox_events.payload is 'walpost: filled'`)
	o.must("recover", "--wait", "1m")
	r.awaitReady()
	o.must("status")
	if got := values(); !strings.Contains(got, `a {"n": 2}`) || !strings.Contains(got, "deleted ") || strings.Contains(got+",", "a ,") {
		t.Errorf("records: %s", got)
	}
	r.stop()
}

// TestConnectorsPayloadColumnAddedAgain drops the payloads of rows that only a backfill can publish.
func TestConnectorsPayloadColumnAddedAgain(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o := bareOutbox(t, testkit.Postgres(t, 0).NewDB(t), testkit.Kafka(t).Addr())
	o.exec(`create table outbox_events (id uuid primary key default gen_random_uuid(), aggregatetype text default 'order',
		aggregateid text default 'a', created_at timestamptz default now(), payload jsonb)`)
	o.createTopic("order")
	connector, worker := o.connectorFiles(map[string]string{"publication.autocreate.mode": "filtered"})
	expect := func(want int, args ...string) {
		t.Helper()
		if stdout, stderr, code := o.runPlain(append(args, "--debezium", connector, "--worker", worker)...); code != want {
			t.Fatalf("%v: exit %d, want %d\n%s%s", args, code, want, stdout, stderr)
		}
	}
	expect(0, "init")
	r := o.runDebezium(connector, worker)
	r.awaitReady()
	r.stop()
	o.exec(`insert into outbox_events (payload) values ('{"n": 1}')`)
	o.exec(`select pg_drop_replication_slot($1)`, o.slot)
	o.exec(`alter table outbox_events drop payload, add payload jsonb`)
	o.awaitOlderTransactions()

	expect(0, "recover", "--plan")
	expect(3, "recover", "--offline")
	if records := o.read("order"); len(records) != 0 {
		t.Fatalf("an unfilled row has the record %q", records[0].Value)
	}
	o.exec(`update outbox_events set payload = '{"n": 1}'`)
	expect(0, "recover", "--offline")

	// A replay selects only published rows, which a running relay confirms whatever else the server writes.
	r = o.runDebezium(connector, worker)
	r.awaitReady()
	o.exec(`alter table outbox_events drop payload, add payload jsonb`)
	o.awaitOlderTransactions()
	expect(2, "replay", "--from", "1h")
	r.stop()
	if records := o.read("order"); len(records) != 1 || string(records[0].Value) != `{"n": 1}` {
		t.Errorf("records: %+v", records)
	}
}

// TestInitJudgesAsTheRelay: init refuses a column list, also in a publication that a relay has worked with.
func TestInitJudgesAsTheRelay(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o := newOutbox(t, 18)
	o.publishTen().stop()
	o.exec(`alter publication ` + query[string](o, `select quote_ident(pubname) from pg_publication`) +
		` set table outbox_events (seq, event_id, aggregate_type, aggregate_id, event_type, payload)`)
	if _, stderr, code := o.run("init"); code != 4 || !strings.Contains(stderr, "leaves out columns") {
		t.Errorf("init: exit %d\n%s", code, stderr)
	}
}
