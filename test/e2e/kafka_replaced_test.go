package e2e

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// beforeAnotherKafka is an outbox whose relay has published ten events, and its cluster.
func beforeAnotherKafka(t *testing.T) (*outbox, *relay, *kafkaserver.Cluster) {
	t.Helper()
	cluster := privateKafka(t, kafkaserver.Options{})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	return o, o.publishTen(), cluster
}

// TestI9KafkaReplaced: an empty cluster takes the place of the one that has the events, at the
// same address and under a running relay. New events wait, nothing is published again by
// itself, and everything tells of the gap until an operator has decided.
func TestI9KafkaReplaced(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	o, r, cluster := beforeAnotherKafka(t)
	must.OK(t, cluster.Replace(t.Context()))
	o.createTopic("order")
	o.wantGap(r, "another_kafka")
	o.insertMany("order", 11, 10, 3)
	o.awaitQuarantined("topic", 10)
	o.awaitConfirmed()
	if n := len(o.read("order")); n > 0 {
		t.Errorf("%d records before an operator has decided", n)
	}
	r.kill() // the gap outlives the process
	r = o.start()
	o.wantGap(r, "another_kafka")
	o.recovers(r, 20)
	r.stop()
	o.inOrder("order", 20)
	r = o.start()
	r.awaitReady()
	o.must("status")
	r.stop()
}

// TestI9MovedToAnotherKafka: while no relay runs, the topics are copied to another cluster in
// part. What the table has of the rest is published on request, and only an operator can tell
// that nothing else is wanted.
func TestI9MovedToAnotherKafka(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	o, r, cluster := beforeAnotherKafka(t)
	r.stop()
	before := o.read("order")
	o.exec(`delete from ` + o.table + ` where payload->>'n' = '1'`)
	must.OK(t, cluster.Replace(t.Context()))
	o.createTopic("order")
	copied := 0
	for i := range before {
		if string(before[i].Key) == "0" {
			o.produce(before[i].Partition, &before[i])
			copied++
		}
	}
	r = o.start()
	o.wantGap(r, "another_kafka")
	if n := len(o.read("order")); n != copied {
		t.Errorf("%d records before an operator has decided, want the %d copies", n, copied)
	}
	if _, stderr, code := o.run("recover", "--wait", "1m"); code != 3 || !strings.Contains(stderr, "--give-up") {
		t.Errorf("recover with a row that is gone: exit %d\n%s", code, stderr)
	}
	if n := len(o.read("order")); n != 9 {
		t.Errorf("%d records, want each of the 9 rows once", n)
	}
	o.must("recover", "--give-up", "the move was planned")
	r.awaitReady()
	o.must("status")
	r.stop()
	r = o.start()
	r.awaitReady()
	o.must("status")
	r.stop()
}

// TestI9RelayWithOtherBrokers: while our relay is stopped for a moment, a relay with other brokers takes
// the slot. With our configuration, status tells of it, and no command makes it publish to our brokers.
// It fills the gap in its own cluster, and is stopped. Then our relay shows which events went elsewhere.
func TestI9RelayWithOtherBrokers(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	o, r, _ := beforeAnotherKafka(t)
	other := *o
	other.brokers = testkit.Kafka(t).Addr()
	testkit.CreateTopic(t, other.brokers, o.topic("order"), 20) // has more partitions than our topic
	theirs := other.start(goOnAfterLoss)
	theirs.awaitReason("waiting_for_slot")
	o.awaitRoutingRecorded("partition count of " + o.topic("order"))
	r.stop()
	other.wantGap(theirs, "another_kafka")
	r = o.start()
	r.awaitReason("waiting_for_slot")
	o.insertMany("order", 11, 10, 3)
	theirs.awaitPublished(10)
	told := func() {
		t.Helper()
		for _, args := range [][]string{{"status"}, {"status", "--admin-listen", r.Admin()}, {"status", "--admin-listen", theirs.Admin()}, {"recover"}, {"drain"}} {
			if _, stderr, code := o.runJSON(args...); code != 3 || !strings.Contains(stderr, "publishes to another Kafka cluster: ") || !strings.Contains(stderr, " instead of the configured ") || !strings.Contains(stderr, "stop that relay") {
				t.Errorf("%v: exit %d\n%s", args, code, stderr)
			}
		}
	}
	told()
	r.stop() // else it may take the slot while the other relay publishes the gap
	other.acknowledgeRouting(1)
	other.recovers(theirs, 20)
	r = o.start()
	r.awaitReason("waiting_for_slot")
	told()
	theirs.stop()
	o.wantGap(r, "another_kafka")
	o.insertMany("order", 21, 10, 3)
	o.awaitConfirmed()
	o.recover(o.usualDoubt(), "--wait", "1m")
	r.awaitReady()
	o.acknowledgeRouting(2) // recorded once the relay publishes again
	o.must("status")
	if ids := o.missing("order"); len(ids) > 0 {
		t.Errorf("%d events are still missing", len(ids))
	}
	if strings.Contains(r.logText(), "deduplication scan skipped a partition") {
		t.Error("the relay has looked for partitions that only the other cluster has")
	}
	r.stop()
}

// TestI9NameLeadsElsewhere: while the relay has nothing to do, the only address that it has leads to another
// cluster, which has the same topics and broker ids. Events that are committed then wait. They are published
// when the address leads back, though the relay was stopped in between.
func TestI9NameLeadsElsewhere(t *testing.T) {
	tier.Long(t, tier.Brokers)
	t.Parallel()
	ours, theirs := privateKafka(t, kafkaserver.Options{Proxied: true}), privateKafka(t, kafkaserver.Options{})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), ours.DirectAddr())
	o.createTopic("order")
	testkit.CreateTopic(t, theirs.Addr(), o.topic("order"), 0)
	r := o.startAt(ours.Addr())
	o.insertMany("order", 1, 20, 3)
	r.awaitPublished(20)
	o.awaitConfirmed()
	name := ours.Proxy(0)
	name.Route(func(int) string { return theirs.Addr()[0] })
	name.Cut()
	r.await("the other cluster to answer", func(s admin.Status) bool {
		_, seen := holdOf(s, "", "another_kafka")
		return seen
	})
	o.insertMany("order", 21, 3, 3)
	r.await("the events to wait", func(s admin.Status) bool {
		_, held := holdOf(s, o.topic("order"), "another_kafka")
		return held && !s.Ready && s.InFlight.Events == 3
	})
	r.kill()
	if n := len(testkit.ReadAll(t, theirs.Addr(), o.topic("order"))); n > 0 {
		t.Errorf("%d records in the other cluster", n)
	}
	name.Route(nil)
	r = o.startAt(ours.Addr())
	r.awaitPublished(3)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 23)
}
