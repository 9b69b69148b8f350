package e2e

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestPolledTableSetUnlogged: a crash would empty the table. The relay is not ready until it is logged again.
func TestPolledTableSetUnlogged(t *testing.T) {
	tier.Long(t, tier.Sources)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	o.exec(`drop publication ` + o.slot) // a published table cannot be unlogged
	o.must("init", "--source", "poll")
	r := o.start("--source", "poll")
	r.awaitReady()
	o.exec(`alter table ` + o.table + ` set unlogged`)
	r.awaitReason("table")
	o.insertMany("order", 1, 5, 1)
	o.exec(`alter table ` + o.table + ` set logged`)
	r.awaitPublished(5)
	r.stop()
}
