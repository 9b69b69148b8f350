package sink

import (
	"slices"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestDeletedTopicIsDoubtedOnce: the first start tells the next one of a deleted topic, which leaves it out of its scan. What
// comes back is compared with its offsets, and is waited for again.
func TestDeletedTopicIsDoubtedOnce(t *testing.T) { virtual(t, testDeletedTopicIsDoubtedOnce) }
func testDeletedTopicIsDoubtedOnce(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	plan := Recovery{Offsets: map[Partition]int64{{Topic: "t", Number: 0}: 0, {Topic: "old", Number: 0}: 0, {Topic: "old", Number: 1}: 3}}
	start := func() *rig {
		r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
		must.OK(t, r.Recover(r.ctx, plan))
		plan.InVain.Topics = r.Status().Deleted
		return r
	}
	if start(); !slices.Equal(plan.InVain.Topics, []string{"old"}) {
		t.Fatalf("the next start is told of %q", plan.InVain.Topics)
	}
	plan.TransactionalID = "id"
	r := start()
	if len(r.Kafka.Lost()) > 0 || !slices.Equal(plan.InVain.Topics, []string{"old"}) {
		t.Fatalf("a loss is reported, or the next start is told of %q", plan.InVain.Topics)
	}
	must.OK(t, c.CreateTopic("old", 2, nil))
	r.send(t, "old", 1, "k")
	r.drained(t)
	if _, lost := r.Kafka.Lost()[Partition{Topic: "old", Number: 1}]; !lost {
		t.Error("the sink that runs does not notice what the topic lacks")
	}
	if deleted := r.Status().Deleted; len(deleted) > 0 {
		t.Errorf("%q is written, and counts as deleted", deleted)
	}

	// The checkpoint may not say so yet, and a broker may not know the topic for a moment.
	c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Metadata}, Topic: "old", Err: kerr.UnknownTopicOrPartition, Count: 2})
	r = start()
	if _, lost := r.Kafka.Lost()[Partition{Topic: "old", Number: 1}]; !lost || len(plan.InVain.Topics) > 0 {
		t.Errorf("lost: %t; the next start is told of %q", lost, plan.InVain.Topics)
	}
}

// TestDeletedTopicIsMadeOnlyForARecord: an operator can retire a topic under a relay that makes missing ones.
func TestDeletedTopicIsMadeOnlyForARecord(t *testing.T) {
	virtual(t, testDeletedTopicIsMadeOnlyForARecord)
}
func testDeletedTopicIsMadeOnlyForARecord(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, func(o *Options) { o.Topics = TopicPolicy{Create: true, Partitions: 1} }).start(t)
	r.send(t, "t", ByKey, "k")
	r.drained(t)
	must.OK(t, c.DeleteTopic("t"))
	r.until(t, "the topic missing", func() bool { return len(r.Status().Missing) == 1 })
	r.send(t, "other", ByKey, "k")
	r.drained(t)
	if c.TopicInfo("t") != nil {
		t.Error("the topic is made again without a record")
	}
	r.send(t, "t", ByKey, "k")
	r.drained(t)
	r.until(t, "the topic back", func() bool { return len(r.Status().Missing) == 0 })
}

// TestI9HiddenTopicCountsAsDeleted: Kafka gives the same answer for both.
func TestI9HiddenTopicCountsAsDeleted(t *testing.T) { virtual(t, testI9HiddenTopicCountsAsDeleted) }
func testI9HiddenTopicCountsAsDeleted(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Metadata}, Topic: "t", Err: kerr.TopicAuthorizationFailed, Count: -1})
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{Offsets: map[Partition]int64{{Topic: "t", Number: 0}: 3}}))
	if deleted := r.Status().Deleted; !slices.Equal(deleted, []string{"t"}) {
		t.Errorf("deleted: %q", deleted)
	}
}

// TestRecreatedTopicIsDoubtedOnce checks that the sink waits for one partition to reach its old end, and not for
// each of them in turn, before it releases events into a recreated topic.
func TestRecreatedTopicIsDoubtedOnce(t *testing.T) { virtual(t, testRecreatedTopicIsDoubtedOnce) }
func testRecreatedTopicIsDoubtedOnce(t *testing.T) {
	const partitions = 4
	core, logs := observer.New(zap.WarnLevel)
	r := newRig(t, newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(partitions, "t")), func(o *Options) { o.Log = zap.New(core) }).start(t)
	r.send(t, "t", 0, "k")
	r.drained(t)

	var released []*Record
	r.Kafka.mu.Lock()
	for _, l := range r.topics["t"].lanes {
		id := []byte(strconv.Itoa(int(l.partition)))
		record := &Record{Topic: "t", Partition: l.partition, Key: id, Headers: []Header{{Name: "id", Value: id}}}
		r.quarantine.markInDoubt(l, record, dedup.NewHasher(), 100) // where the deleted topic's partition ended
		released = append(released, record)
	}
	r.Kafka.mu.Unlock()

	there, err := r.Stored(r.ctx, released)
	must.OK(t, err)
	if len(there) != partitions || slices.Contains(there, true) {
		t.Errorf("found in the new topic: %v", there)
	}
	if n := logs.FilterMessageSnippet("ends before the checkpoint's offset").Len(); n != 1 {
		t.Errorf("%d partitions were doubted, want 1", n)
	}
}
