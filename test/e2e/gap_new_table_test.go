package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestI9NewTableWithOtherColumns: a second outbox table is published, and written to, while a relay runs that does not
// know its columns. That one passes its rows over. The relay that has them in its configuration says so, and an
// operator lets it publish them. The topic does not have the old events of the other table any more; they do not come
// again.
func TestI9NewTableWithOtherColumns(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	onMajors(t, func(t *testing.T, major int) {
		for _, all := range []bool{false, true} {
			o := newOutbox(t, major)
			add := `alter publication PUB add table orders_out`
			if all {
				o.statements(`drop publication PUB; create publication PUB for all tables`)
				add = `select`
			}
			r := o.publishTen()
			if all { // the gap of the recreated publication
				o.awaitClosed(o.usualDoubt())
			}
			o.statements(`begin; create table orders_out (uid uuid, kind text, ref text, name text, body jsonb); ` + add + `; commit`)
			write := func(first, last int) {
				o.exec(`insert into orders_out select gen_random_uuid(), 'order', 'new', 'Created', jsonb_build_object('n', n) from generate_series($1::int, $2::int) n`, first, last)
			}
			write(11, 15)
			o.awaitConfirmed()
			r.stop()
			o.expire("order")
			write(16, 20) // they wait in the slot
			file := filepath.Join(t.TempDir(), "walpost.yaml")
			must.OK(t, os.WriteFile(file, []byte("postgres:\n  tables:\n    - name: outbox_events\n    - name: orders_out\n"+
				"      columns: {id: uid, aggregate_type: kind, aggregate_id: ref, type: name, payload: body}\n"), 0o600))
			both := *o
			both.table = ""
			r = both.start("--config", file)
			r.awaitReason("gap")
			o.awaitCount("order", 5)
			both.recover(o.usualDoubt(), "--config", file, "--wait", "1m")
			r.awaitReady()
			r.stop()
			seen := map[int]bool{}
			for _, record := range o.read("order") {
				seen[number(t, record)] = true
			}
			for n := range 20 {
				if seen[n+1] != (n >= 10) {
					t.Errorf("all tables %t: event %d is there: %t", all, n+1, seen[n+1])
				}
			}
		}
	})
}

// TestI9NewTableBesideAChange: a table with old rows is new in the configuration, and the publication was made anew, so
// that an event of the other table is missing. The relay publishes that one. What the operator gives up are the old rows.
func TestI9NewTableBesideAChange(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, 0)
	o.statements(`create table outbox_v2 (like outbox_events including all)`)
	second := *o
	second.table = "public.outbox_v2"
	second.insertMany("order", 101, 5, 3)
	o.publishTen().stop()
	o.exec(`drop publication ` + o.slot)
	o.insertMany("order", 11, 1, 1)
	o.exec(`create publication ` + o.slot + ` for table outbox_events, outbox_v2 with (publish = 'insert')`)
	o.insertMany("order", 12, 1, 1)
	r := o.start("--table", second.table)
	testkit.Await(t, "the gap of the change to be filled", func() bool {
		return query[bool](o, `select count(*) = 2 and count(closed_at) = 1 and bool_and((closed_at is null) = (published_before is null)) from walpost.gap where slot = $1`, o.slot)
	})
	o.must("recover", "--table", second.table, "--give-up", "old rows of outbox_v2 are not wanted")
	r.awaitReady()
	r.stop()
	checkNumbers(t, o.read("order"), 12)
}

// TestTableMovesToAnotherSlot: the relay there finds in Kafka what was published before, also in a topic that it has never written.
func TestTableMovesToAnotherSlot(t *testing.T) {
	tier.Long(t, tier.Gaps)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	o.createTopic("invoice")
	moving := o.another(`create table outbox_v2 (like outbox_events including all)`)
	moving.slot = testkit.Unique("second")
	moving.must("init")
	r, old := o.start(), moving.start()
	o.insertMany("order", 1, 10, 3)
	moving.insertMany("invoice", 1, 10, 3)
	r.awaitPublished(10)
	old.awaitPublished(10)
	r.stop()
	old.stop()

	o.statements(`alter publication PUB add table outbox_v2`)
	r = o.start("--table", moving.table)
	r.awaitReason("gap")
	if out := o.must("recover", "--table", moving.table, "--wait", "1m"); !query[bool](o,
		`select exists (select from walpost.gap where closed_at is not null and backfill_events = 0 and backfill_rows = 10)`) {
		t.Errorf("recover: %s", out)
	}
	if n := len(o.read("invoice")); n != 10 {
		t.Errorf("%d records of 10 events", n)
	}
	r.stop()
}
