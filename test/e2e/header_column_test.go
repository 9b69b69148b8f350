package e2e

import (
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestListedHeaderColumn checks that rows from before the column are published, and that none is after its rename.
// An unconfigured table looks like an outbox without that column, too.
func TestListedHeaderColumn(t *testing.T) {
	tier.Long(t, tier.Postgres)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	o.insertMany("order", 1, 2, 1)
	o.exec(`alter table outbox_events add org text default 'north'`)
	o.insertMany("order", 3, 1, 1)
	listing := func(column string) string {
		return writeConfig(t, "postgres: {tables: [{name: outbox_events, headers: [{column: "+column+", name: org}]}]}")
	}
	r := o.start("--config", listing("org"))
	r.awaitPublished(3)
	o.exec(`alter table outbox_events rename org to organization`)
	o.insertMany("order", 4, 1, 1)
	r.awaitReason("mapping")
	r.stop()

	r = o.start("--config", listing("[organization, org]"))
	o.awaitCount("order", 4)
	o.exec(`create table unlisted (like outbox_events including all); alter table unlisted drop organization;
		alter publication ` + o.slot + ` add table unlisted`)
	o.exec(`insert into unlisted (event_id, aggregate_type, aggregate_id, event_type, occurred_at, payload)
		values (gen_random_uuid(), 'order', 'a', 'Made', now(), '{}')`)
	o.wantGapOf(r, "public.unlisted")
	r.stop()
	for i, record := range o.read("order") {
		_, has := record.Header("org")
		if has != (i >= 2) {
			t.Errorf("record %d has the header: %t", i, has)
		}
	}
}

// TestPolledHeaderColumn renames a column that the polling query does not name, so that the session sees rows without it.
func TestPolledHeaderColumn(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := outboxOf(t, "poll")
	o.createTopic("order")
	o.exec(`alter table outbox_events add org int default 7`)
	r := o.start("--config", writeConfig(t, "postgres: {tables: [{name: outbox_events, headers: [org]}]}"))
	r.awaitReady()
	o.exec(`alter table outbox_events rename org to unit`)
	o.insertMany("order", 1, 1, 1)
	r.await("a stall", func(s admin.Status) bool { return value(s.Reason) == "mapping" || value(s.Reason) == "table" })
	o.exec(`alter table outbox_events rename unit to org`)
	o.awaitCount("order", 1)
	r.stop()
	if _, has := o.read("order")[0].Header("org"); !has {
		t.Error("the record lacks the header")
	}
}
