package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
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
