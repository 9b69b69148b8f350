package e2e

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestPartitionWithoutLeader: a topic without replicas has lost one of its brokers, and more
// waits for that partition than fits in memory. It is set aside, and everything else flows,
// also the topic's other partitions. When the broker is back, it comes by itself, in order.
func TestPartitionWithoutLeader(t *testing.T) {
	tier.Long(t, tier.Partitions)
	t.Parallel()
	const partitions, dead = 3, 1
	cluster := privateKafka(t, kafkaserver.Options{Brokers: 3})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	name := o.topic("single")
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: name, Partitions: partitions, Replication: 1})
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("order"), Partitions: 3, Replication: 3})
	r := o.start("--quarantine-topic-missing-after", "3s")
	keys, others := keysIn(dead, partitions, 3), keysIn(0, partitions, 1)
	n := 0
	write := func(size int, keys ...string) {
		for _, key := range keys {
			n++
			o.insertLarge("single", key, n, size)
		}
	}
	write(10, append(others, keys...)...)
	r.awaitPublished(uint64(n))
	r.awaitReady()

	broker := leaderOf(t, o.brokers, name, dead)
	must.OK(t, cluster.Kill9(t.Context(), broker))
	o.insertMany("order", 1, 100, 7)
	testkit.Await(t, "a partition without a leader", func() bool { return leaderOf(t, o.brokers, name, dead) < 0 })
	for range 4 { // 11 MB, and 8 MiB are allowed
		write(900_000, keys...)
	}
	l := o.startLoad("order", 101, 10, 7)
	o.awaitQuarantined("refused", 3)
	o.awaitQuarantined("behind", 9)
	if leaderOf(t, o.brokers, name, 0) >= 0 { // unless the broker led that one, too
		write(10, others...)
	}
	o.awaitConfirmed()
	r.awaitReady()
	where := fmt.Sprintf("topic %q partition %d", name, dead)
	start := fmt.Sprintf("start broker %d", broker+1)
	if _, stderr, code := o.runJSON("status", "--admin-listen", r.Admin()); code != 3 || !strings.Contains(stderr, where) || !strings.Contains(stderr, start) {
		t.Errorf("status: exit %d\n%s", code, stderr)
	}
	var ready struct{ Detail string }
	code, body := r.code("/readyz")
	if must.OK(t, json.Unmarshal([]byte(body), &ready)); code != 200 || !strings.Contains(ready.Detail, where) {
		t.Errorf("/readyz: %d %s", code, body)
	}
	if _, stderr, code := o.run("quarantine", "retry", "--all"); code != 3 || !strings.Contains(stderr, "cannot be sent now") || !strings.Contains(stderr, start) {
		t.Errorf("retry: exit %d\n%s", code, stderr)
	}
	if out, stderr, code := o.run("recover"); code != 3 || !strings.Contains(stderr, "cannot determine yet") || !strings.Contains(stderr, start) {
		t.Errorf("recover: exit %d\n%s%s", code, out, stderr)
	}

	must.OK(t, cluster.StartAgain(t.Context(), broker))
	testkit.Await(t, "an empty quarantine", func() bool { return o.quarantined("refused")+o.quarantined("behind") == 0 })
	write(10, keys...)
	o.awaitCount("single", n)
	written := l.stop()
	o.awaitConfirmed()
	r.awaitReady()
	r.stop()
	o.inOrder("single", n)
	o.inOrder("order", written)
}

// withoutAFollower freezes the follower of topic "pair", which wants two replicas. Its leader stores the events 11 to 20, and
// shows them to no reader. Topic "order" has 10 events, and enough replicas.
func withoutAFollower(t *testing.T) (o *outbox, r *relay, cluster *kafkaserver.Cluster, broker int) {
	t.Helper()
	cluster = privateKafka(t, kafkaserver.Options{Brokers: 3})
	o = newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	name := o.topic("pair")
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: name, Partitions: 1, Replication: 2, Config: map[string]string{"min.insync.replicas": "2"}})
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("order"), Partitions: 3, Replication: 3})
	r = o.start("--quarantine-topic-missing-after", "3s")
	o.insertMany("pair", 1, 10, 3)
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(20)

	meta, err := kafkaAdmin(t, o.brokers).Metadata(t.Context(), &kafka.MetadataRequest{Topics: []string{name}})
	must.OK(t, err)
	p := meta.Topics[0].Partitions[0]
	follower := p.Replicas[0].ID
	if follower == p.Leader.ID {
		follower = p.Replicas[1].ID
	}
	must.OK(t, cluster.Pause(follower-1))
	o.insertMany("pair", 11, 10, 3)
	return o, r, cluster, follower - 1
}

// TestFollowerGoneForGood: what waits for the partition fills the memory at once, so no other delivery shows that the cluster
// works. The other topic gets its events all the same. The hint names the broker, and leads to the end without it.
func TestFollowerGoneForGood(t *testing.T) {
	tier.Long(t, tier.Partitions)
	t.Parallel()
	o, r, cluster, follower := withoutAFollower(t)
	must.OK(t, cluster.Kill9(t.Context(), follower))
	for n := 21; n <= 40; n++ {
		o.insertLarge("pair", "large", n, 500_000)
	}
	o.insertMany("order", 11, 10, 3)
	o.awaitCount("order", 20)
	testkit.Await(t, "the hint", func() bool {
		_, stderr, _ := o.run("quarantine", "retry", "--all")
		return strings.Contains(stderr, "start broker ") && strings.Contains(stderr, "and then restart walpost")
	})
	alterTopic(t, o.brokers, o.topic("pair"), "min.insync.replicas", "1")
	r.stop()
	r = o.start()
	o.retryAll()
	o.awaitCount("pair", 50)
	r.stop()
	records := o.read("pair")
	wantNewestLast(t, records)
	if repeats := checkNumbers(t, records, 40); repeats != 10 {
		t.Errorf("%d repeats, want the 10 events that no reader could see", repeats)
	}
}

// TestStoredWithTooFewReplicasOnKafka: a partition has stored events, and then lacks a replica for long. Kafka neither
// answers for them nor shows them to a reader. They are set aside, and tried meanwhile. When the replica is back,
// the relay finds them, and none comes twice.
func TestStoredWithTooFewReplicasOnKafka(t *testing.T) {
	tier.Long(t, tier.Partitions)
	t.Parallel()
	o, r, cluster, follower := withoutAFollower(t)
	l := o.startLoad("order", 11, 10, 7)
	o.awaitQuarantined("refused", 3)
	o.awaitConfirmed()
	testkit.Await(t, "a try in vain", func() bool { // the relay may be at one of its own
		_, stderr, code := o.run("quarantine", "retry", "--all")
		return code == 3 && strings.Contains(stderr, "min.insync.replicas")
	})
	must.OK(t, cluster.Resume(follower))
	o.retryAll()
	o.insertMany("pair", 21, 10, 3)
	o.awaitCount("pair", 30)
	l.stop()
	o.awaitConfirmed()
	r.stop()
	o.inOrder("pair", 30)
}

// TestRecoverWithoutALeader: a topic was made anew, and one of its partitions has no leader when an operator
// wants what it lacks. The gap stays and says why, and the other topics get their events. Once the
// broker is back, the same command publishes what is missing.
func TestRecoverWithoutALeader(t *testing.T) {
	tier.Long(t, tier.Partitions)
	t.Parallel()
	cluster := privateKafka(t, kafkaserver.Options{Brokers: 3})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	single := topic.Spec{Name: o.topic("single"), Partitions: 3, Replication: 1}
	testkit.CreateTopicSpec(t, o.brokers, single)
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("order"), Partitions: 3, Replication: 3})
	r := o.start()
	o.insertMany("single", 1, 100, 13)
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(110)
	o.awaitConfirmed()
	testkit.DeleteTopic(t, o.brokers, single.Name)
	testkit.CreateTopicSpec(t, o.brokers, single)
	o.wantGap(r, "kafka_lost")

	broker := leaderOf(t, o.brokers, single.Name, 1)
	must.OK(t, cluster.Kill9(t.Context(), broker))
	testkit.Await(t, "a partition without a leader", func() bool { return leaderOf(t, o.brokers, single.Name, 1) < 0 })
	if _, stderr, code := o.run("recover", "--wait", "2m"); code != 3 || !strings.Contains(stderr, "start its broker") {
		t.Errorf("recover: exit %d\n%s", code, stderr)
	}
	o.insertMany("order", 11, 10, 3)
	o.awaitCount("order", 20)
	o.wantGap(r, "kafka_lost")

	must.OK(t, cluster.StartAgain(t.Context(), broker))
	testkit.Await(t, "the leader", func() bool { return leaderOf(t, o.brokers, single.Name, 1) >= 0 })
	o.must("recover", "--wait", "2m")
	r.awaitReady()
	r.stop()
	o.noRepeats("single", 100)
	o.noRepeats("order", 20)
}

// TestTopicBackWithoutAPartition: a whole topic was missing, and is there but for the partition of a broker that
// is away. The others flow, and that one follows by itself when its broker is back.
func TestTopicBackWithoutAPartition(t *testing.T) {
	tier.Long(t, tier.Partitions)
	t.Parallel()
	const dead = 1
	cluster := privateKafka(t, kafkaserver.Options{Brokers: 3})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("order"), Partitions: 3, Replication: 3})
	r := o.start("--quarantine-topic-missing-after", "1s")
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	o.insertMany("late", 1, 300, 30)
	o.awaitQuarantined("topic", 300)
	r.kill()

	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{
		Name: o.topic("late"), Partitions: 3, Replication: 1, Config: map[string]string{"min.insync.replicas": "1"}, // older brokers do not lower it by themselves
	})
	broker := leaderOf(t, o.brokers, o.topic("late"), dead)
	must.OK(t, cluster.Kill9(t.Context(), broker))
	testkit.Await(t, "a partition without a leader", func() bool { return leaderOf(t, o.brokers, o.topic("late"), dead) < 0 })
	r = o.start("--quarantine-topic-missing-after", "1s")
	o.awaitQuarantined("topic", 0)
	if waits := o.quarantined("refused") + o.quarantined("behind"); waits == 0 || waits == 300 {
		t.Errorf("%d of 300 events wait, want those of one partition", waits)
	}
	must.OK(t, cluster.StartAgain(t.Context(), broker))
	o.awaitCount("late", 300)
	o.awaitConfirmed()
	r.stop()
	o.inOrder("late", 300)
}

// TestNewPartitionWithoutLeader: the only broker of a quiet topic has died before the first event
// for it, and more comes than fits in memory. It is set aside, the busy topic flows, and so it is
// after a start. That one has its fence, though the brokers allow only short transactions.
func TestNewPartitionWithoutLeader(t *testing.T) {
	tier.Long(t, tier.Partitions)
	t.Parallel()
	cluster := privateKafka(t, kafkaserver.Options{Brokers: 3, Settings: map[string]string{"transaction.max.timeout.ms": "5000"}})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	quiet := o.topic("quiet")
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: quiet, Partitions: 1, Replication: 1})
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("order"), Partitions: 3, Replication: 3})
	never := []string{"--quarantine-topic-missing-after", "1h"} // not for time: events are set aside only when the memory is full
	r := o.start(never...)
	o.insertMany("order", 1, 100, 7)
	r.awaitPublished(100)
	broker := leaderOf(t, o.brokers, quiet, 0)
	must.OK(t, cluster.Kill9(t.Context(), broker))
	l := o.startLoad("order", 101, 10, 7)
	n := 0
	write := func() {
		for range 12 { // 11 MB, and 8 MiB are allowed
			n++
			o.insertLarge("quiet", fmt.Sprint("key ", n), n, 900_000)
		}
	}
	write()
	o.awaitQuarantined("refused", n)
	r.awaitReady()
	if _, stderr, code := o.runJSON("status", "--admin-listen", r.Admin()); code != 3 || !strings.Contains(stderr, fmt.Sprintf("start broker %d", broker+1)) {
		t.Errorf("status: exit %d\n%s", code, stderr)
	}
	r.kill()
	r = o.start(never...)
	write()
	o.awaitQuarantined("refused", n)
	r.awaitReady()
	if s, _ := r.status(); s.Protection.Fence != nil {
		t.Errorf("fence off: %s", *s.Protection.Fence)
	}
	must.OK(t, cluster.StartAgain(t.Context(), broker))
	o.awaitCount("quiet", n)
	written := l.stop()
	o.awaitConfirmed()
	r.awaitReady()
	r.stop()
	o.noRepeats("order", written)
}

// TestAdvertisedAddress: the broker answers where it is asked for, and says that it is
// elsewhere. The hint names that address and the setting, and following it is enough.
func TestAdvertisedAddress(t *testing.T) {
	tier.Long(t, tier.Partitions)
	t.Parallel()
	cluster := privateKafka(t, kafkaserver.Options{Advertised: "127.0.0.1:1"})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.DirectAddr())
	o.createTopic("order")
	o.insertMany("order", 1, 10, 3)
	r := o.startAt(cluster.Addr())
	s := r.awaitReason("kafka_unreachable")
	if hint := value(s.Hint); !strings.Contains(hint, "127.0.0.1:1") || !strings.Contains(hint, "advertised.listeners") || !strings.Contains(value(s.Detail), "refused") {
		t.Errorf("detail %q, hint %q", value(s.Detail), hint)
	}
	must.OK(t, cluster.Configure(map[string]string{
		"advertised.listeners": "PLAINTEXT://" + cluster.Addr()[0] + ",REPLICATION://" + cluster.DirectAddr()[0],
	}))
	must.OK(t, cluster.Term(t.Context(), 0))
	must.OK(t, cluster.StartAgain(t.Context()))
	r.awaitPublished(10)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 10)
}

// TestReadQuota: a relay is killed in a large transaction, and a quota lets the next one read
// slowly what was delivered of it. That takes longer, and nothing comes twice.
func TestReadQuota(t *testing.T) {
	tier.Long(t, tier.Partitions)
	t.Parallel()
	const rows = 20_000
	cluster := privateKafka(t, kafkaserver.Options{})
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	o.createTopic("order")
	r := o.start()
	r.awaitReady()
	o.insertMany("order", 1, rows, 997)
	o.awaitUnderWay("order", rows/2)
	r.kill()
	resp, err := kafkaAdmin(t, o.brokers).AlterClientQuotas(testkit.Context(t), &kafka.AlterClientQuotasRequest{Entries: []kafka.AlterClientQuotaEntry{{
		Entities: []kafka.AlterClientQuotaEntity{{EntityType: "client-id", EntityName: "walpost-" + o.slot}},
		Ops:      []kafka.AlterClientQuotaOps{{Key: "consumer_byte_rate", Value: 600_000}},
	}}})
	must.OK(t, err)
	must.OK(t, resp.Entries[0].Error)
	r = o.start()
	r.awaitReady() // the killed relay may have confirmed everything
	o.awaitConfirmed()
	s, _ := r.status()
	t.Logf("%d events were found in Kafka", s.Ignored["already_in_kafka"])
	if s.Protection.Tail != nil {
		t.Errorf("tail off: %s", *s.Protection.Tail)
	}
	r.stop()
	o.noRepeats("order", rows)
}

// TestMissingTopicIsNoOutage: nothing but the events of a missing topic is written. They are set
// aside all the same: drain ends, and the relay is ready and says what is to be done. A relay that
// has delivered nothing itself does so too, where the one before it has.
func TestMissingTopicIsNoOutage(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, kafkaMajor)
	o.createTopic("order")
	r := o.start("--quarantine-topic-missing-after", "1s")
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	o.insertMany("missing", 1, 10, 3)
	if out := o.must("drain", "--admin-listen", r.Admin()); !strings.Contains(out, "except for 10 events in quarantine") {
		t.Errorf("drain: %s", out)
	}
	r.await("readiness with a finding", func(s admin.Status) bool { return s.Ready && strings.Contains(value(s.Detail), "does not exist") })
	out, stderr, code := o.runJSON("status", "--admin-listen", r.Admin())
	if code != 3 || strings.Contains(stderr, "is not publishing") || !strings.Contains(stderr, "create topic "+o.topic("missing")) {
		t.Errorf("status: exit %d\n%s%s", code, out, stderr)
	}
	if out := o.must("peek", "--admin-listen", r.Admin()); strings.Contains(out, "which is not publishing") {
		t.Errorf("peek:\n%s", out)
	}
	r.stop()
	r = o.start("--quarantine-topic-missing-after", "1s")
	o.insertMany("absent", 1, 10, 3)
	o.awaitQuarantined("topic", 20)
	o.awaitConfirmed()
	for _, name := range []string{"missing", "absent"} {
		o.createTopic(name)
		o.awaitCount(name, 10)
	}
	r.stop()
}

// TestI9LastRecordLost: a partition has lost exactly one record while no relay ran.
func TestI9LastRecordLost(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o := newOutbox(t, 0)
	spec := topic.Spec{Name: o.topic("order"), Partitions: 1}
	testkit.CreateTopicSpec(t, o.brokers, spec)
	r := o.start()
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	o.awaitConfirmed()
	r.stop()
	before := o.read("order")
	o.deleteTopic("order")
	testkit.CreateTopicSpec(t, o.brokers, spec)
	for i := range before[:9] {
		o.produce(0, &before[i])
	}
	r = o.start()
	o.wantGap(r, "kafka_lost")
	o.must("recover", "--wait", "1m")
	o.noRepeats("order", 10)
	r.stop()
}

// TestFewerReplicasThanMinISR: a topic can never take a record, and its events fill the memory. The other topics flow.
func TestFewerReplicasThanMinISR(t *testing.T) {
	tier.Long(t, tier.Partitions)
	t.Parallel()
	cluster := privateKafka(t, kafkaserver.Options{Release: "2.8"}) // newer brokers ask for no more replicas than a topic has
	o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
	r := o.publishTen()
	testkit.CreateTopicSpec(t, o.brokers, topic.Spec{Name: o.topic("strict"), Partitions: 1, Config: map[string]string{"min.insync.replicas": "2"}})
	for n := range 12 { // 11 MB, and 8 MiB are allowed
		o.insertLarge("strict", "a", n+1, 900_000)
	}
	o.insertMany("order", 11, 10, 3)
	o.awaitCount("order", 20)
	o.awaitConfirmed()
	o.says(3, "the partition has only one replica: lower min.insync.replicas", "status")
	alterTopic(t, o.brokers, o.topic("strict"), "min.insync.replicas", "1")
	o.awaitCount("strict", 12)
	r.stop()
	o.noRepeats("strict", 12)
}
