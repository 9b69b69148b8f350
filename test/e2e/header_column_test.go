package e2e

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestListedHeaderColumn checks that rows from before the column are published, and that none is after its rename.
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
	r.stop()
	for i, record := range o.read("order") {
		_, has := record.Header("org")
		if has != (i >= 2) {
			t.Errorf("record %d has the header: %t", i, has)
		}
	}
}
