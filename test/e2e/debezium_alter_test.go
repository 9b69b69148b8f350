package e2e

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestDebeziumDropNotNull checks that a running relay follows a migration that leaves the Relation message unchanged.
func TestDebeziumDropNotNull(t *testing.T) {
	tier.Long(t, tier.Compatible)
	t.Parallel()
	o := emptyConnectorOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t))
	o.exec(`alter table out alter payload set not null`)
	r := o.runDebezium(o.connectorFiles(with()))
	r.awaitStream()
	o.exec(`insert into out (aggregatetype, aggregateid, type, payload) values ('order', 'a', 'x', '{}')`)
	o.awaitCount("order", 1)

	o.exec(`alter table out alter payload drop not null`)
	o.exec(`insert into out (aggregatetype, aggregateid, type, payload) values ('order', 'a', 'x', null)`)
	o.awaitCount("order", 2)
	r.stop()
	if value := o.read("order")[1].Value; value != nil {
		t.Errorf("got %q, want a tombstone", value)
	}
}
