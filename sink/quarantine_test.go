package sink

import (
	"context"
	"crypto/sha256"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/testkit/must"
)

// behindKey is a sink that sets aside what is refused, and has an event of topic t and key a in quarantine.
func behindKey(t *testing.T, c *kfake.Cluster, q *kept) *rig {
	t.Helper()
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{Quarantine: given(Quarantine{Keep: q.keep, TopicAfter: time.Hour, Groups: []Group{{Topic: "t", Key: []byte("a")}}})}))
	r.ReplayOver(1)
	return r
}

// TestI2HeldByTheHashOfAKey: a relay that starts is told of long keys only by their hashes. Records of such a key are
// held behind those in quarantine all the same.
func TestI2HeldByTheHashOfAKey(t *testing.T) { virtual(t, testI2HeldByTheHashOfAKey) }
func testI2HeldByTheHashOfAKey(t *testing.T) {
	long := strings.Repeat("x", 1024)
	sum := sha256.Sum256([]byte(long))
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	var q kept
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	held := Group{Topic: "t", Key: sum[:]}
	must.OK(t, r.Recover(r.ctx, Recovery{Quarantine: given(Quarantine{Keep: q.keep, TopicAfter: time.Hour, Groups: []Group{held}})}))
	r.ReplayOver(1)
	r.send(t, "t", ByKey, long)
	r.send(t, "t", ByKey, "other")
	r.until(t, "everything acked", func() bool { return r.ackedTotal() == r.sent })
	if len(q.list) != 1 || string(q.list[0].Key) != long {
		t.Errorf("set aside: %+v", q.list)
	}
	r.HoldBack(held)
	r.Free(held)
	r.send(t, "t", ByKey, long)
	r.until(t, "everything acked", func() bool { return r.ackedTotal() == r.sent })
	if len(q.list) != 1 {
		t.Errorf("set aside when the key is free: %+v", q.list)
	}
}

// TestI2DeliveredBehindAMissingEvent: Kafka has the events of a key but for an older one, which is in quarantine, as when
// the database was restored and compaction has removed that one. What is newer goes behind it once more, and the rest
// is not sent again.
func TestI2DeliveredBehindAMissingEvent(t *testing.T) { virtual(t, testI2DeliveredBehindAMissingEvent) }
func testI2DeliveredBehindAMissingEvent(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	before := newRig(t, c, nil).start(t)
	for range 4 {
		before.send(t, "t", 0, "a")
	}
	before.drained(t)
	must.OK(t, before.stop())
	var q kept
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{
		Offsets: map[Partition]int64{{Topic: "t"}: 0}, Quarantine: given(Quarantine{Keep: q.keep, TopicAfter: time.Hour, Groups: []Group{{Topic: "t", Key: []byte("a")}}}),
	}))
	r.SendBehind(func(rec *Record) bool { return number(t, *rec) > 1 })
	for range 4 {
		r.send(t, "t", 0, "a")
	}
	r.until(t, "everything acked", func() bool { return r.ackedTotal() == r.sent })
	var got []int
	for _, rec := range q.records() {
		got = append(got, number(t, *rec))
	}
	if !slices.Equal(got, []int{2, 3}) {
		t.Errorf("events %v go behind the one in quarantine, want 2 and 3", got)
	}
}

// TestI2PartitionsAddedWhileAReleaseEnds: what waits for the end of a release is older than what came
// while the topic got partitions.
func TestI2PartitionsAddedWhileAReleaseEnds(t *testing.T) {
	virtual(t, testI2PartitionsAddedWhileAReleaseEnds)
}
func testI2PartitionsAddedWhileAReleaseEnds(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	var q kept
	r := behindKey(t, c, &q)
	r.send(t, "t", ByKey, "b")
	r.until(t, "the partitions", func() bool { return r.ackedTotal() == 1 })
	key := Group{Topic: "t", Key: []byte("a")}
	r.HoldBack(key)
	r.send(t, "t", ByKey, "a")
	unsettled := c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Err: kerr.NotEnoughReplicasAfterAppend, Count: -1})
	r.send(t, "t", ByKey, "b")
	r.holdOf(t, "t", 0, "NOT_ENOUGH_REPLICAS_AFTER_APPEND")
	addPartitions(t, c, "t", 4)
	r.until(t, "the topic being given partitions", func() bool {
		r.Kafka.mu.Lock()
		defer r.Kafka.mu.Unlock()
		return r.topics["t"].repartitioning
	})
	r.send(t, "t", ByKey, "a")
	if !r.Free(key) {
		t.Error("the key is not free")
	}
	r.send(t, "t", ByKey, "a")
	unsettled.Remove()
	r.drained(t)
	for name, parts := range perKey(t, c, "t") {
		if got := slices.Concat(parts...); !slices.IsSorted(got) || name == "a" && len(got) != 3 {
			t.Errorf("records of %s: %v", name, got)
		}
	}
}

// TestI2RefusedWhileAReleaseEnds: a row that makes no event comes after events that wait for the end of a release.
func TestI2RefusedWhileAReleaseEnds(t *testing.T) { virtual(t, testI2RefusedWhileAReleaseEnds) }
func testI2RefusedWhileAReleaseEnds(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	var q kept
	r := behindKey(t, c, &q)
	r.HoldBack(Group{Topic: "t", Key: []byte("a")})
	r.send(t, "t", ByKey, "a")
	row := &Record{Topic: "t", Partition: ByKey, Key: []byte("a"), Value: []byte("row"), Tag: Tag{Tx: 9, Commit: 9}}
	must.OK(t, r.Refuse(r.ctx, row, &stored.Failure{Code: "not_mappable"}))
	r.until(t, "both in quarantine", func() bool { return len(q.values()) == 2 })
	if got := q.values(); !slices.Equal(got, []string{"0 behind", "row refused"}) {
		t.Errorf("set aside: %q", got)
	}
}

// TestI2TopicMissingBehindAKey: the topic is not known when the first record of a held key comes, and known to
// be missing when the next one does. They are kept in their order.
func TestI2TopicMissingBehindAKey(t *testing.T) { virtual(t, testI2TopicMissingBehindAKey) }
func testI2TopicMissingBehindAKey(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1))
	var q kept
	r := behindKey(t, c, &q)
	r.send(t, "t", ByKey, "a")
	r.holdOf(t, "t", -1, "UNKNOWN_TOPIC_OR_PARTITION")
	r.send(t, "t", ByKey, "a")
	r.send(t, "t", ByKey, "a")
	must.OK(t, c.CreateTopic("t", 1, nil))
	r.until(t, "the records set aside", func() bool { return len(q.values()) == 3 })
	if got := q.values(); !slices.Equal(got, []string{"0 behind", "1 behind", "2 behind"}) {
		t.Errorf("set aside: %q", got)
	}
}

// TestI2ForgottenTopicStaysHeld: a missing topic takes no memory when the relay does not ask for it any more. One for which
// records wait is not forgotten, and nothing passes what is held.
func TestI2ForgottenTopicStaysHeld(t *testing.T) { virtual(t, testI2ForgottenTopicStaysHeld) }
func testI2ForgottenTopicStaysHeld(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1))
	var q kept
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{Quarantine: given(Quarantine{Keep: q.keep, TopicAfter: time.Hour, Groups: []Group{{Topic: "t", All: true}}})}))
	r.ReplayOver(1)
	r.send(t, "t", ByKey, "a")
	r.send(t, "waits", ByKey, "a")
	r.until(t, "the record set aside", func() bool { return len(q.values()) == 1 })
	r.holdOf(t, "waits", -1, "UNKNOWN_TOPIC_OR_PARTITION")
	r.mu.Lock()
	for _, missing := range r.topics {
		missing.hold.Since = time.Now().Add(-2 * time.Minute)
		r.forgetMissing(missing, false)
	}
	r.mu.Unlock()
	if r.KnowsTopic("t") || !r.KnowsTopic("waits") {
		t.Errorf("known: the topic without records %t, that with one %t", r.KnowsTopic("t"), r.KnowsTopic("waits"))
	}
	must.OK(t, c.CreateTopic("t", 1, nil))
	r.send(t, "t", ByKey, "a")
	r.until(t, "the next record set aside", func() bool { return len(q.values()) == 2 })
}

// TestHoldOfATopicInQuarantine: its hold says that it is only another attempt, and hides no hold for which events wait.
func TestHoldOfATopicInQuarantine(t *testing.T) { virtual(t, testHoldOfATopicInQuarantine) }
func testHoldOfATopicInQuarantine(t *testing.T) {
	r := newRig(t, newCluster(t, kfake.NumBrokers(1)), nil)
	r.quarantine.begin(Quarantine{Keep: new(kept).keep, Groups: []Group{{Topic: "aside", All: true}}})
	r.holds.lanes[&lane{hold: &Hold{Topic: "aside", Class: Permanent}}] = struct{}{}
	r.holds.lanes[&lane{hold: &Hold{Topic: "waits", Class: Passing}}] = struct{}{}
	if h := r.Status().Holds; len(h) != 2 || h[0].Topic != "waits" || h[0].InQuarantine || !h[1].InQuarantine {
		t.Errorf("holds: %+v", h)
	}
}

// TestI2KeyHeldInATopicThatGoesOn: a topic was missing, and an operator has replaced an event that waited for it. So what waits for
// the end of the release, and what comes later, is held behind that event. Other keys go on.
func TestI2KeyHeldInATopicThatGoesOn(t *testing.T) { virtual(t, testI2KeyHeldInATopicThatGoesOn) }
func testI2KeyHeldInATopicThatGoesOn(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	var q kept
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	whole := Group{Topic: "t", All: true}
	must.OK(t, r.Recover(r.ctx, Recovery{Quarantine: given(Quarantine{Keep: q.keep, TopicAfter: time.Hour, Groups: []Group{whole}})}))
	r.ReplayOver(1)
	r.HoldBack(whole)
	r.send(t, "t", ByKey, "a")
	r.send(t, "t", ByKey, "b")
	r.Free(whole, Group{Topic: "t", Key: []byte("a")})
	r.send(t, "t", ByKey, "a")
	r.send(t, "t", ByKey, "b")
	r.until(t, "everything acked", func() bool { return r.ackedTotal() == r.sent })
	if got := q.values(); !slices.Equal(got, []string{"0 behind", "2 behind"}) {
		t.Errorf("set aside: %q", got)
	}
}

// TestTopicBackWithoutAPartition: a whole topic was set aside, and is back but for a partition that has no
// leader. The others flow, and the records of that one are set aside for it alone.
func TestTopicBackWithoutAPartition(t *testing.T) { virtual(t, testTopicBackWithoutAPartition) }
func testTopicBackWithoutAPartition(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(2, "t"))
	var mended atomic.Bool
	withoutLeader(c, &mended)
	var q kept
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	whole := Group{Topic: "t", All: true}
	must.OK(t, r.Recover(r.ctx, Recovery{Quarantine: given(Quarantine{Keep: q.keep, TopicAfter: time.Hour, Groups: []Group{whole}})}))
	r.ReplayOver(1)
	for i := range int32(6) {
		r.send(t, "t", i%2, "key "+string('0'+i%2))
	}
	r.until(t, "the topic in quarantine", func() bool { return len(q.values()) == 6 })
	r.until(t, "a topic that takes something", func() bool { return r.TopicUsable("t") })
	list := q.records()
	r.HoldBack(whole)
	must.OK(t, r.Release(list))
	r.until(t, "nothing in flight", func() bool { return r.Status().InFlightRecords == 0 })
	r.Released(true)
	got := q.values()
	if !slices.Equal(got, []string{"1 refused", "3 behind", "5 behind"}) {
		t.Errorf("set aside: %q", got)
	}
	q.mu.Lock()
	if first := q.list[0]; first.Reason != Unavailable || !strings.Contains(first.Refusal.String(), `topic "t" partition 1`) {
		t.Errorf("reason %q, detail %q", first.Reason, first.Refusal.String())
	}
	q.mu.Unlock()
	mended.Store(true)
	if n := len(readTopic(t, c, "t")[0]); n != 3 {
		t.Errorf("%d records in the other partition, want 3", n)
	}
}

// TestI2RefusedBehindWhatWaits: a row that makes no event is set aside after the older events of its key that
// wait for the end of a release.
func TestI2RefusedBehindWhatWaits(t *testing.T) { virtual(t, testI2RefusedBehindWhatWaits) }
func testI2RefusedBehindWhatWaits(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	var q kept
	r := behindKey(t, c, &q)
	r.until(t, "the topic", func() bool { return r.TopicUsable("t") })
	r.HoldBack(Group{Topic: "t", Key: []byte("a")})
	r.send(t, "t", ByKey, "a")
	row := &Record{Topic: "t", Partition: ByKey, Key: []byte("a"), Value: []byte("row"), Tag: Tag{Tx: 1, Commit: 1}}
	must.OK(t, r.Refuse(r.ctx, row, &stored.Failure{Code: "not_mappable"}))
	r.until(t, "both set aside", func() bool { return len(q.values()) == 2 })
	if got := q.values(); !slices.Equal(got, []string{"0 behind", "row refused"}) {
		t.Errorf("set aside: %q", got)
	}
}

// TestI2BehindAMissingPartition: records wait for their topic, in memory or in quarantine. When it is there, one of them names a partition
// that it lacks. The later ones of that key are held behind it, though their partition exists.
func TestI2BehindAMissingPartition(t *testing.T) {
	t.Parallel()
	for _, where := range []string{"memory", "quarantine"} {
		runVirtual(t, where, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1))
			var q kept
			with := Quarantine{Keep: q.keep, TopicAfter: time.Hour}
			if where == "quarantine" {
				with.Groups = []Group{{Topic: "t", All: true}}
			}
			r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
			must.OK(t, r.Recover(r.ctx, Recovery{Quarantine: given(with)}))
			r.ReplayOver(1)
			r.send(t, "t", ByKey, "a")
			r.send(t, "t", 5, "a")
			r.send(t, "t", ByKey, "a")
			r.send(t, "t", ByKey, "b")
			r.send(t, "t", 6, "a")
			if where == "quarantine" {
				r.until(t, "the topic in quarantine", func() bool { return len(q.values()) == 5 })
			} else {
				r.holdOf(t, "t", -1, TopicMissing)
			}
			must.OK(t, c.CreateTopic("t", 1, nil))
			if where == "quarantine" {
				r.until(t, "the topic", func() bool { return r.TopicUsable("t") })
				must.OK(t, r.Release(q.records()))
			}
			r.until(t, "nothing in flight", func() bool { return r.Status().InFlightRecords == 0 })
			if got := q.values(); !slices.Equal(got, []string{"1 refused", "2 behind", "4 behind"}) {
				t.Errorf("set aside: %q", got)
			}
			if got := perKey(t, c, "t"); len(slices.Concat(got["a"]...)) != 1 || len(slices.Concat(got["b"]...)) != 1 {
				t.Errorf("in Kafka: %v", got)
			}
			if s := r.Status(); s.InFlightBytes != 0 || s.InFlightPartitions != 0 {
				t.Errorf("%d bytes and %d partitions are left in flight", s.InFlightBytes, s.InFlightPartitions)
			}
		})
	}
}

// TestReleaseEnds: an event comes out of quarantine, and nothing else is delivered. What Kafka does not take goes
// back: the next release waits for that.
func TestReleaseEnds(t *testing.T) {
	t.Parallel()
	for _, refusal := range []*kerr.Error{kerr.NotEnoughReplicas, kerr.MessageTooLarge} {
		runVirtual(t, refusal.Message, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Err: refusal, Count: -1})
			var q kept
			r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
			must.OK(t, r.Recover(r.ctx, Recovery{Quarantine: given(Quarantine{Keep: q.keep, TopicAfter: aMoment, InARow: 1})}))
			r.until(t, "the topic", func() bool { return r.TopicUsable("t") })
			must.OK(t, r.Release([]*Record{{Topic: "t", Partition: ByKey, Key: []byte("a"), Value: []byte("0"), Tag: Tag{Tx: 1}}}))
			r.until(t, "the event back in quarantine", func() bool { return slices.Equal(q.values(), []string{"0 refused"}) })
			r.Released(true)
		})
	}
}

// TestReleaseThatIsNotNoted: an event is in Kafka, and the database does not know that. It is found by the next Recover, or by
// a successor.
func TestReleaseThatIsNotNoted(t *testing.T) { virtual(t, testReleaseThatIsNotNoted) }
func testReleaseThatIsNotNoted(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	recover := func() {
		t.Helper()
		register := func(context.Context, map[Partition]int64) error { return nil }
		must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "walpost-test", Offsets: map[Partition]int64{{Topic: "t", Number: 0}: 0}, Register: register}))
		r.ReplayOver(1)
		r.Progress(100)
	}
	recover()
	r.until(t, "the topic", func() bool { return r.TopicUsable("t") })
	must.OK(t, r.Release([]*Record{{Topic: "t", Partition: ByKey, Key: []byte("a"), Value: []byte("0"), Tag: Tag{Tx: 1}}}))
	r.until(t, "the event in Kafka", func() bool { return r.ackedTotal() == 1 })
	r.Released(false)
	if grown := r.Progress(100).Grown; len(grown) > 0 {
		t.Errorf("a successor looks only after %v", grown)
	}
	recover()
	r.send(t, "t", 0, "")
	r.until(t, "the next event in Kafka", func() bool { return r.ackedTotal() == 2 })
	if grown := r.Progress(100).Grown; len(grown) != 1 {
		t.Errorf("progress after that: %v", grown)
	}
}

// TestGather: records that come one by one go into quarantine together. They do not wait where a release waits for them, or memory gets short.
func TestGather(t *testing.T) { virtual(t, testGather) }
func testGather(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	var calls atomic.Int32
	keep := func(context.Context, []Quarantined) error { calls.Add(1); return nil }
	held := Group{Topic: "t", Key: []byte("a")}
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery, o.LimitBytes = true, 64<<10 }).start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{Quarantine: given(Quarantine{Keep: keep, TopicAfter: time.Hour, Gather: time.Hour, Groups: []Group{held}})}))
	r.ReplayOver(1)
	all := func() bool { return r.ackedTotal() == r.sent }
	r.send(t, "t", 0, "b") // the partitions are known then
	r.send(t, "t", 0, "a")
	r.until(t, "the first is kept at once", all)
	for range 5 {
		r.send(t, "t", 0, "a")
	}
	r.send(t, "t", 0, "b")
	r.until(t, "the other key flows", func() bool { return r.ackedTotal() >= r.sent-5 })
	if r.Settled(held) {
		t.Error("the five have not waited for more")
	}
	r.until(t, "they are kept for the release", all)
	if n := calls.Load(); n != 2 {
		t.Errorf("%d calls of Keep, want 2", n)
	}
	for range 1000 { // more than the memory has room for
		r.send(t, "t", 0, "a")
	}
}

// TestOthersPassAHugeRecord: a record of twice the limit waits to be kept, and small ones flow meanwhile.
func TestOthersPassAHugeRecord(t *testing.T) { virtual(t, testOthersPassAHugeRecord) }
func testOthersPassAHugeRecord(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	never := func(ctx context.Context, _ []Quarantined) error { <-ctx.Done(); return ctx.Err() }
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery, o.LimitBytes = true, 1<<20 }).start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{Quarantine: given(Quarantine{Keep: never, TopicAfter: time.Hour, Groups: []Group{{Topic: "t", Key: []byte("a")}}})}))
	r.ReplayOver(1)
	r.send(t, "t", 0, "b")
	r.drained(t)
	must.OK(t, r.Submit(r.ctx, &Record{Topic: "t", Key: []byte("a"), Value: make([]byte, 2<<20)}))
	ctx, cancel := context.WithTimeout(r.ctx, time.Minute)
	defer cancel()
	must.OK(t, r.Submit(ctx, &Record{Topic: "t", Key: []byte("b"), Time: time.Now()}))
	r.until(t, "the small record", func() bool { return r.ackedTotal() == 2 })
}

// TestHugeRecordForNoTopic: it is set aside without the time that a missing topic has.
func TestHugeRecordForNoTopic(t *testing.T) { virtual(t, testHugeRecordForNoTopic) }
func testHugeRecordForNoTopic(t *testing.T) {
	var q kept
	r := behindKey(t, newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t")), &q)
	r.send(t, "t", 0, "b")
	r.drained(t)
	must.OK(t, r.Submit(r.ctx, &Record{Topic: "none", Partition: ByKey, Key: []byte("a"), Value: make([]byte, 2<<20)}))
	r.until(t, "the record in quarantine", func() bool { return len(q.records()) == 1 })
}

// given is a Recovery.Quarantine that has nothing to read.
func given(q Quarantine) func() (Quarantine, error) {
	return func() (Quarantine, error) { return q, nil }
}
