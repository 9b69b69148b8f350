package contract

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// checkBilling requires that docs/examples/go/billing skips a tombstone and an unknown type, parks an event without
// a type or with an unknown schema version, and exits at another record without an id.
// Its topic and group are fixed, so it needs a private cluster.
func checkBilling(t *testing.T, cluster *kafkaserver.Cluster) {
	a := newArenaOn(t, command{run: []string{program(t, "docs/examples/go/billing")}}, cluster.Addr(), "--create-table")
	a.name = "billing"
	a.topic = "outbox.event.order"
	testkit.CreateTopic(t, a.brokers, a.topic, partitions)
	consumer := a.start("run")
	a.deliver(consumer, topic.Record{Key: []byte("erased")}, deposit("untyped", 1, oneDeposit),
		typed(deposit("other", 1, "not JSON"), "OrderViewed", 2),
		typed(deposit("newer", 1, `{"total": 1}`), "OrderPlaced", 2),
		typed(deposit("placed", 1, oneDeposit), "OrderPlaced", 1))
	a.requireLines(failedSQL, "newer", "untyped")
	a.requireLines(`select order_id from invoices`, "placed")
	a.repeat([]topic.Record{{Key: []byte("empty, but not null"), Value: []byte{}}})
	consumer.must(1)
}
