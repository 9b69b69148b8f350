package e2e

import (
	"fmt"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// startWithMissingTopic starts a relay, and lets so many events of five aggregates wait for the topic "late".
func (o *outbox) startWithMissingTopic(events int, flags ...string) *relay {
	o.t.Helper()
	o.createTopic("order")
	r := o.start(flags...)
	o.insertMany("order", 1, 1, 1)
	r.awaitPublished(1)
	o.insertMany("late", 1, events, 5)
	o.awaitQuarantined("topic", events)
	return r
}

// refusingLarge is an outbox whose topic doc takes no event of 2 MB, and whose topic order is there.
func refusingLarge(t *testing.T) *outbox {
	t.Helper()
	o := newOutbox(t, kafkaMajor)
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("doc"), Partitions: 1})
	o.createTopic("order")
	return o
}

// takeLarge lets it take them.
func (o *outbox) takeLarge() {
	o.t.Helper()
	alterTopic(o.t, o.brokers, o.topic("doc"), "max.message.bytes", "20000000")
}

// quarantined counts the events in quarantine, by state.
func (o *outbox) quarantined(state string) int {
	o.t.Helper()
	return query[int](o, `select count(*) from walpost.quarantine where slot in ($1, $1 || '.poll') and state = $2`, o.slot, state)
}

func (o *outbox) awaitQuarantined(state string, n int) {
	o.t.Helper()
	testkit.Await(o.t, fmt.Sprintf("%d events that are %s", n, state), func() bool { return o.quarantined(state) == n })
}

// retryAll has everything tried again until nothing is left: a broker takes a topic's new
// setting over a moment after it has said so.
func (o *outbox) retryAll() {
	o.t.Helper()
	testkit.Await(o.t, "an empty quarantine", func() bool {
		_, _, _ = o.run("quarantine", "retry", "--all")
		return o.quarantined("refused")+o.quarantined("behind") == 0
	})
}
