package sink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/protocol/metadata"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/testkit/must"
)

// kept is a quarantine in memory.
type kept struct {
	mu   sync.Mutex
	list []Quarantined
}

func (q *kept) keep(_ context.Context, list []Quarantined) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.list = append(q.list, list...)
	return nil
}

// values are what there is, each with its scope.
func (q *kept) values() (values []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, r := range q.list {
		values = append(values, fmt.Sprintf("%s %s", r.Value, r.Scope))
	}
	return values
}

// records empties it.
func (q *kept) records() (list []*Record) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, r := range q.list {
		list = append(list, r.Record)
	}
	q.list = nil
	return list
}

// aMoment is how long a topic may take nothing in most tests.
const aMoment = 50 * time.Millisecond

// withQuarantine is a sink that sets aside what waits for longer. Predecessors have written to
// the partitions.
func withQuarantine(t *testing.T, c *kfake.Cluster, q *kept, after time.Duration, written ...Partition) *rig {
	t.Helper()
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	offsets := make(map[Partition]int64)
	for _, p := range written {
		offsets[p] = 0
	}
	must.OK(t, r.Recover(r.ctx, Recovery{Offsets: offsets, Quarantine: given(Quarantine{Keep: q.keep, TopicAfter: after})}))
	return r
}

// TestMissingTopicOnAQuietOutbox: nothing else is to be delivered, and the topic is set aside all
// the same where the cluster and the configuration are known to be right. Where they may be wrong,
// everything waits.
func TestMissingTopicOnAQuietOutbox(t *testing.T) {
	t.Parallel()
	before := Partition{Topic: "t"}
	for name, c := range map[string]struct {
		written   []Partition // by predecessors
		delivered bool        // by us
		deleted   bool        // the topic is not there any more
		stopped   bool        // at once
		aside     bool
	}{
		"others are delivered":               {delivered: true, aside: true},
		"others are delivered, and a stop":   {delivered: true, stopped: true, aside: true},
		"nothing was ever delivered":         {},
		"nothing, and a stop":                {stopped: true},
		"predecessors have delivered":        {written: []Partition{before}, aside: true},
		"predecessors have, and a stop":      {written: []Partition{before}, stopped: true},
		"what was delivered to is gone, too": {delivered: true, deleted: true},
	} {
		runVirtual(t, name, func(t *testing.T) {
			cluster := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			var q kept
			after := aMoment
			if c.stopped {
				after = time.Hour
			}
			r := withQuarantine(t, cluster, &q, after, c.written...)
			if c.delivered {
				r.send(t, "t", 0, "a")
				r.until(t, "the first record", func() bool { return r.ackedTotal() == 1 })
			}
			if c.deleted {
				must.OK(t, cluster.DeleteTopic("t"))
				r.send(t, "t", 0, "a")
				r.holdOf(t, "t", -1, "UNKNOWN_TOPIC_OR_PARTITION")
			}
			r.send(t, "missing", ByKey, "a")
			if c.aside && !c.stopped {
				r.until(t, "the record set aside", func() bool { return len(q.values()) == 1 })
				return
			}
			h := r.holdOf(t, "missing", -1, "UNKNOWN_TOPIC_OR_PARTITION")
			if c.stopped {
				r.SetAside()
			}
			if c.aside {
				r.until(t, "the record set aside", func() bool { return len(q.values()) == 1 })
				return
			}
			r.until(t, "some looks after its time", func() bool { return time.Since(h.Since) > 2*aMoment })
			looks := r.holdOf(t, "missing", -1, h.Reason).Attempts
			r.until(t, "some looks more", func() bool { return r.holdOf(t, "missing", -1, h.Reason).Attempts > looks+2 })
			if got := q.values(); len(got) > 0 {
				t.Errorf("set aside %q, though nothing shows that the configuration is right", got)
			}
		})
	}
}

// TestPartitionWithoutLeaderIsSetAside: everything else flows, also in its topic, and what
// waited for it comes back in order when it has a leader.
func TestPartitionWithoutLeaderIsSetAside(t *testing.T) {
	virtual(t, testPartitionWithoutLeaderIsSetAside)
}
func testPartitionWithoutLeaderIsSetAside(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(2, "t"))
	var mended atomic.Bool
	withoutLeader(c, &mended)
	var q kept
	r := withQuarantine(t, c, &q, aMoment)
	for i := range 6 {
		r.send(t, "t", int32(i%2), "a")
	}
	r.until(t, "records set aside", func() bool { return len(q.values()) == 3 })
	r.until(t, "nothing in flight", func() bool { return r.Status().InFlightRecords == 0 })
	r.send(t, "t", 1, "a") // after them
	r.send(t, "t", 1, "b") // another key of the partition
	r.until(t, "the next ones", func() bool { return len(q.values()) == 5 })
	want := []string{"1 refused", "3 behind", "5 behind", "6 behind", "7 refused"}
	got := q.values()
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("set aside %q, want %q", got, want)
	}
	if s := r.Status(); s.HoldCount != 0 || s.InFlightBytes != 0 {
		t.Errorf("%d holds and %d bytes in flight, want nothing", s.HoldCount, s.InFlightBytes)
	}
	q.mu.Lock()
	if first := q.list[0]; first.Reason != Unavailable || !strings.Contains(first.Refusal.String(), `topic "t" partition 1`) || !strings.Contains(first.Refusal.String(), "start broker 7") {
		t.Errorf("reason %q, detail %q", first.Reason, first.Refusal.String())
	}
	q.mu.Unlock()
	list := q.records()
	if err := r.Release(list); err == nil || !strings.Contains(err.Error(), "it has no leader") {
		t.Errorf("Release() = %v while there is no leader", err)
	}
	r.PartitionsBack("t") // the other partition, at the start
	mended.Store(true)
	r.until(t, "the partition", func() bool { return r.PartitionsBack("t") })
	if r.PartitionsBack("t") {
		t.Error("it is back twice")
	}
	for _, key := range []string{"a", "b"} {
		r.HoldBack(Group{Topic: "t", Key: []byte(key)})
	}
	must.OK(t, r.Release(list))
	r.until(t, "what waited", func() bool { return r.Status().InFlightRecords == 0 })
	records := readTopic(t, c, "t")[1]
	last := map[string]int{}
	for _, rec := range records {
		if n := number(t, rec); n < last[string(rec.Key)] {
			t.Errorf("record %d of %s behind %d", n, rec.Key, last[string(rec.Key)])
		} else {
			last[string(rec.Key)] = n
		}
	}
	if len(records) != 5 {
		t.Errorf("%d records, want 5", len(records))
	}
}

// TestOnlyAnAckIsLoggedAsFlow: a partition whose records were set aside still takes nothing.
func TestOnlyAnAckIsLoggedAsFlow(t *testing.T) { virtual(t, testOnlyAnAckIsLoggedAsFlow) }
func testOnlyAnAckIsLoggedAsFlow(t *testing.T) {
	for after, want := range map[time.Duration]int{aMoment: 0, time.Hour: 1} {
		c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(2, "t"))
		var mended atomic.Bool
		withoutLeader(c, &mended)
		var q kept
		core, logs := observer.New(zap.DebugLevel)
		r := newRig(t, c, func(o *Options) { o.AwaitRecovery, o.Log = true, zap.New(core) }).start(t)
		must.OK(t, r.Recover(r.ctx, Recovery{Quarantine: given(Quarantine{Keep: q.keep, TopicAfter: after})}))
		r.send(t, "t", 1, "a")
		r.until(t, "the hold in the log", func() bool { return logs.FilterMessage("partition blocked").Len() > 0 })
		mended.Store(want > 0)
		r.send(t, "t", 0, "a")
		r.until(t, "nothing in flight", func() bool { return r.Status().InFlightRecords == 0 })
		if got := logs.FilterMessage("partition unblocked").Len(); got != want || len(q.values()) != 1-want {
			t.Errorf("set aside after %v: %q; the log says %d times that it flows, want %d", after, q.values(), got, want)
		}
	}
}

// TestNewPartitionIsSetAside: a partition was never written to, and has no leader, or no broker
// gives its end offset. It is held and set aside like any other. The sink writes to it only when
// a successor would know of it.
func TestNewPartitionIsSetAside(t *testing.T) {
	t.Parallel()
	for name, reason := range map[string]string{"no leader": NoLeader, "no end": "OFFSET_NOT_AVAILABLE"} {
		runVirtual(t, name, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(2, "t"))
			var mended atomic.Bool
			if reason == NoLeader {
				withoutLeader(c, &mended)
			} else {
				c.Fault(kfake.Fault{
					Keys: []kmsg.Key{kmsg.ListOffsets}, Topic: "t", Partitions: []int32{1}, Err: kerr.OffsetNotAvailable, Count: -1,
					When: func(kmsg.Request) bool { return !mended.Load() },
				})
			}
			var registered, early atomic.Bool
			observe(c, func(b sentBatch) {
				if b.partition == 1 && !registered.Load() {
					early.Store(true)
				}
			})
			var q kept
			r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
			err := r.Recover(r.ctx, Recovery{
				Quarantine: given(Quarantine{Keep: q.keep, TopicAfter: 50 * time.Millisecond}),
				Register: func(_ context.Context, offsets map[Partition]int64) error {
					if _, ok := offsets[Partition{Topic: "t", Number: 1}]; ok {
						registered.Store(true)
					}
					return nil
				},
			})
			must.OK(t, err)
			r.send(t, "t", 1, "a")
			others := uint64(0)
			for len(q.values()) == 0 {
				r.send(t, "t", 0, "x")
				others++
				r.until(t, "the other partition", func() bool { return r.Status().Records == others })
			}
			q.mu.Lock()
			if first := q.list[0]; first.Reason != Unavailable || !strings.Contains(first.Refusal.String(), reason) {
				t.Errorf("reason %q, detail %q", first.Reason, first.Refusal.String())
			}
			q.mu.Unlock()
			r.send(t, "t", 1, "b") // another key: it does not have to wait as long
			r.until(t, "the next one", func() bool { return len(q.values()) == 2 })
			r.PartitionsBack("t")
			mended.Store(true)
			r.until(t, "the partition", func() bool { return r.PartitionsBack("t") })
			r.send(t, "t", 1, "c")
			r.until(t, "a record there", func() bool { return r.Status().Records == others+1 })
			if early.Load() {
				t.Error("the partition was written before it was registered")
			}
		})
	}
}

// TestWhatFillsTheMemoryGoesAtOnce: a partition takes nothing, and the others wait for the memory
// that its records have. An election is over soon, and sets nothing aside.
func TestWhatFillsTheMemoryGoesAtOnce(t *testing.T) {
	t.Parallel()
	for name, election := range map[string]bool{"no leader": false, "too few replicas": false, "an election": true} {
		runVirtual(t, name, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(2, "t"))
			var mended atomic.Bool
			if name == "too few replicas" {
				c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Partitions: []int32{1}, Err: kerr.NotEnoughReplicas, Count: -1})
			} else {
				withoutLeader(c, &mended)
			}
			var q kept
			r := newRig(t, c, func(o *Options) { o.AwaitRecovery, o.LimitBytes = true, 100_000 })
			if election {
				r.timing.election = time.Hour // longer than the test
			}
			r.start(t)
			must.OK(t, r.Recover(r.ctx, Recovery{Quarantine: given(Quarantine{Keep: q.keep, TopicAfter: time.Hour})}))
			r.send(t, "t", 1, "a")
			r.until(t, "a hold", func() bool { return r.Status().HoldCount == 1 })
			r.send(t, "t", 0, "x")
			r.until(t, "the other partition", func() bool { return r.ackedTotal() == 1 })
			if election {
				full := func() bool {
					r.Kafka.mu.Lock()
					defer r.Kafka.mu.Unlock()
					return r.contact.outage == nil && r.buffer.exhausted()
				}
				go func() {
					for !full() && retry.Wait(r.ctx, time.Millisecond) == nil {
					}
					mended.Store(true)
				}()
			}
			for range 20 {
				must.OK(t, r.trySend(r.ctx, "t", 1, "a", strings.Repeat("x", 20_000)))
			}
			r.send(t, "t", 0, "x")
			r.until(t, "nothing in flight", func() bool { return r.Status().InFlightRecords == 0 })
			if set := len(q.values()); election != (set == 0) {
				t.Errorf("%d records set aside", set)
			}
		})
	}
}

// TestStoredWithoutAnswer: a broker stored a batch, and the partition lost its leader before the
// answer came. The sink finds the batch before it would send it once more.
func TestStoredWithoutAnswer(t *testing.T) { virtual(t, testStoredWithoutAnswer) }
func testStoredWithoutAnswer(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(2, "t"))
	var mended, lost atomic.Bool
	mended.Store(true)
	withoutLeader(c, &mended)
	var q kept
	r := withQuarantine(t, c, &q, aMoment)
	r.send(t, "t", 1, "a")
	r.until(t, "the first record", func() bool { return r.ackedTotal() == 1 })
	r.network.setDecide(func([]byte) cut {
		if lost.Swap(true) {
			return cutBefore
		}
		mended.Store(false)
		return cutAnswer
	})
	r.send(t, "t", 1, "a")
	r.until(t, "the record set aside", func() bool { return len(q.values()) == 1 })
	r.network.setDecide(nil)
	r.send(t, "t", 1, "a")
	r.send(t, "t", 0, "x")
	r.until(t, "records set aside", func() bool { return len(q.values()) == 2 })
	list := q.records()
	if _, err := r.Stored(r.ctx, list); err == nil || !strings.Contains(err.Error(), "it has no leader") {
		t.Errorf("Stored() = %v while there is no leader", err)
	}
	r.PartitionsBack("t")
	mended.Store(true)
	r.until(t, "the partition", func() bool { return r.PartitionsBack("t") })
	inDoubt := func() bool {
		r.Kafka.mu.Lock()
		defer r.Kafka.mu.Unlock()
		return r.topics.lane(Partition{Topic: "t", Number: 1}).doubt != nil
	}
	for range 2 { // what comes after the first answer can fail
		there, err := r.Stored(r.ctx, list)
		if err != nil || !slices.Equal(there, []bool{true, false}) {
			t.Errorf("Stored() = %v, %v; want only the first", there, err)
		}
		if !inDoubt() {
			t.Error("a successor does not look for what is not durable yet")
		}
	}
	if r.Resolved(list[:1]); inDoubt() {
		t.Error("the partition is still in doubt")
	}
}

// TestI2StoredInPart: a broker stored a batch with two events of a key, its answer was lost, and then the topic was
// refused. Compaction removes the older event. That one is sent again, so the newer one must follow it, also where
// quarantine releases them one after the other.
func TestI2StoredInPart(t *testing.T) {
	t.Parallel()
	for _, together := range []bool{true, false} {
		runVirtual(t, fmt.Sprintf("together=%t", together), func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t", "other"))
			var q kept
			r := withQuarantine(t, c, &q, aMoment)
			r.send(t, "other", 0, "x")
			r.until(t, "the other topic", func() bool { return r.ackedTotal() == 1 })
			early := c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Err: kerr.NotEnoughReplicas, Count: -1})
			refused := c.Fault(
				kfake.Fault{Keys: produceKey, Topic: "t", Err: kerr.NotEnoughReplicasAfterAppend},
				kfake.Fault{Keys: produceKey, Topic: "t", Err: kerr.TopicAuthorizationFailed, Count: -1},
			)
			r.send(t, "t", 0, "a")
			h := r.holdOf(t, "t", 0, "NOT_ENOUGH_REPLICAS")
			r.send(t, "t", 0, "a")
			r.until(t, "both in one batch", func() bool { return r.holdOf(t, "t", 0, h.Reason).Attempts > h.Attempts+1 })
			early.Remove()
			r.until(t, "the topic set aside", func() bool { return len(q.values()) == 2 })
			refused.Remove()
			if err := c.DeleteRecords("t", 0, 1); err != nil { // what compaction does here
				t.Fatal(err)
			}
			list := q.records()
			r.HoldBack(Group{Topic: "t", All: true})
			for len(list) > 0 {
				n := 1
				if together {
					n = len(list)
				}
				there, err := r.Stored(r.ctx, list[:n])
				if err != nil || slices.Contains(there, true) {
					t.Fatalf("Stored() = %v, %v; want none to count", there, err)
				}
				must.OK(t, r.Release(list[:n]))
				r.until(t, "the release", func() bool { return r.Status().InFlightRecords == 0 })
				r.Released(true)
				list = list[n:]
			}
			left, err := r.dedup.ScanAt(r.ctx, Partition{Topic: "t", Number: 0}, 1)
			var got []int
			for i := range left {
				got = append(got, number(t, Record{Key: left[i].Key, Value: left[i].Value, Headers: left[i].Headers}))
			}
			if err != nil || !slices.Equal(got, []int{2, 1, 2}) {
				t.Errorf("events %v in Kafka, want 2, 1, 2: %v", got, err)
			}
			free := r.Free(Group{Topic: "t", All: true})
			r.Kafka.mu.Lock()
			defer r.Kafka.mu.Unlock()
			if !free || len(r.topics["t"].overtaken) > 0 {
				t.Error("the topic does not go on as before")
			}
		})
	}
}

// TestStoredAtARelease: a record comes out of quarantine, and Kafka stores it without an answer once more. Then it is
// found, and not sent again and again, though another one is still in doubt.
func TestStoredAtARelease(t *testing.T) { virtual(t, testStoredAtARelease) }
func testStoredAtARelease(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t", "other"))
	var q kept
	r := withQuarantine(t, c, &q, aMoment)
	r.send(t, "other", 0, "x")
	r.until(t, "the other topic", func() bool { return r.ackedTotal() == 1 })
	storeThenRefuse := func() *kfake.FaultHandle {
		return c.Fault(
			kfake.Fault{Keys: produceKey, Topic: "t", Err: kerr.NotEnoughReplicasAfterAppend},
			kfake.Fault{Keys: produceKey, Topic: "t", Err: kerr.TopicAuthorizationFailed, Count: -1},
		)
	}
	refused := storeThenRefuse()
	r.send(t, "t", 0, "a")
	r.until(t, "the topic set aside", func() bool { return len(q.values()) == 1 })
	r.send(t, "t", 0, "b")
	r.until(t, "both set aside", func() bool { return len(q.values()) == 2 })
	list := q.records()
	for _, want := range [][]bool{{true, false}, {true, true}} {
		refused.Remove()
		there, err := r.Stored(r.ctx, list)
		if err != nil || !slices.Equal(there, want) {
			t.Fatalf("Stored() = %v, %v; want %v", there, err, want)
		}
		if there[1] {
			break
		}
		refused = storeThenRefuse()
		must.OK(t, r.Release(list[1:]))
		r.until(t, "it in quarantine again", func() bool { return len(q.values()) == 1 })
		r.Released(true)
	}
}

// TestStoredWhileDoubtChanges: the mutex is free during the scan of Stored, so the partition's records in doubt
// can change meanwhile. The scan counts for the record that it was started for, and not for a newer one.
func TestStoredWhileDoubtChanges(t *testing.T) {
	t.Parallel()
	for _, change := range []string{"resolved", "added"} {
		runVirtual(t, change, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			var q kept
			r := withQuarantine(t, c, &q, time.Hour)
			first := &Record{Topic: "t", Key: []byte("a"), Value: []byte("a"), Headers: []Header{{Name: "id", Value: []byte("a")}}}
			second := &Record{Topic: "t", Key: []byte("b"), Value: []byte("b"), Headers: []Header{{Name: "id", Value: []byte("b")}}}
			store := func(record *Record) {
				acked := r.ackedTotal()
				must.OK(t, r.Submit(r.ctx, record))
				r.until(t, "the record", func() bool { return r.ackedTotal() > acked })
			}
			mark := func(record *Record) {
				r.Kafka.mu.Lock()
				defer r.Kafka.mu.Unlock()
				r.quarantine.markInDoubt(r.topics["t"].lanes[0], record, dedup.NewHasher(), 0)
			}
			requireStored := func(record *Record) {
				t.Helper()
				if there, err := r.Stored(r.ctx, []*Record{record}); err != nil || !there[0] {
					t.Errorf("Stored(%s) = %v, %v; want it to be found", record.Value, there, err)
				}
			}
			store(first)
			mark(first)
			scanning := make(chan struct{})
			resume := make(chan struct{})
			c.ControlKey(int16(kmsg.Fetch), func(kmsg.Request) (kmsg.Response, error, bool) {
				c.DropControl()
				close(scanning)
				c.SleepControl(func() { <-resume })
				return nil, nil, false
			})
			var scan sync.WaitGroup
			scan.Go(func() { requireStored(first) })
			<-scanning
			if change == "resolved" {
				r.Resolved([]*Record{first})
			} else {
				mark(second)
			}
			close(resume)
			scan.Wait()
			if change == "added" {
				store(second)
				requireStored(second)
			}
		})
	}
}

// storedWithoutAnswer lets a broker store a batch for partition 1 of topic t, which then loses its leader. The
// record is set aside, and then found in Kafka. Nothing else was ever written to the topic.
func storedWithoutAnswer(t *testing.T) *rig {
	t.Helper()
	c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(2, "t"))
	var mended, lost atomic.Bool
	mended.Store(true)
	withoutLeader(c, &mended)
	var q kept
	r := withQuarantine(t, c, &q, aMoment)
	r.network.setDecide(func([]byte) cut {
		if lost.Swap(true) {
			return cutBefore
		}
		mended.Store(false)
		return cutAnswer
	})
	r.send(t, "t", 1, "a")
	r.until(t, "the record set aside", func() bool { return len(q.values()) == 1 })
	r.network.setDecide(nil)
	r.PartitionsBack("t")
	mended.Store(true)
	r.until(t, "the partition", func() bool { return r.PartitionsBack("t") })
	if there, err := r.Stored(r.ctx, q.records()); err != nil || !slices.Equal(there, []bool{true}) {
		t.Fatalf("Stored() = %v, %v; want it to be there", there, err)
	}
	return r
}

// TestSequenceOfAForgottenPartition: the sink has written to a partition, and forgets it: its topic is refused for
// a moment, or a broker that lags behind leaves the partition out for long. A new event must not go under a
// sequence that was used: the broker would take it for a repeat, and store nothing.
func TestSequenceOfAForgottenPartition(t *testing.T) {
	t.Parallel()
	for _, refused := range []bool{true, false} {
		runVirtual(t, fmt.Sprintf("refused=%t", refused), func(t *testing.T) {
			r := storedWithoutAnswer(t)
			if refused {
				fault := r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Metadata}, Topic: "t", Err: kerr.TopicAuthorizationFailed, Count: -1})
				r.until(t, "the refusal", func() bool {
					r.Kafka.mu.Lock()
					defer r.Kafka.mu.Unlock()
					return r.topics["t"] == nil || r.topics["t"].hold != nil
				})
				fault.Remove()
			} else {
				r.send(t, "t", 1, "b") // the sequence of this one
				r.until(t, "the next record", func() bool { return r.ackedTotal() == r.sent })
				r.Kafka.mu.Lock()
				one := []metadata.ResponsePartition{{LeaderID: r.topics["t"].lanes[0].leader, LeaderEpoch: r.topics["t"].epochs[0]}}
				r.topics["t"].fewer = time.Now().Add(-r.timing.metadata)
				r.updateTopic(r.topics["t"], one, []metadata.ResponseBroker{{NodeID: one[0].LeaderID}})
				if n := len(r.topics["t"].lanes); n != 1 {
					t.Errorf("%d partitions, want 1: the test tests nothing", n)
				}
				r.Kafka.mu.Unlock()
			}
			r.until(t, "the partitions", func() bool {
				r.Kafka.mu.Lock()
				defer r.Kafka.mu.Unlock()
				return r.topics["t"] == nil || len(r.topics["t"].lanes) == 2 && r.topics["t"].hold == nil
			})
			r.send(t, "t", 1, "c")
			r.until(t, "a new record", func() bool { return r.ackedTotal() == r.sent })
			if got := len(readTopic(t, r.cluster, "t")[1]); got != r.sent {
				t.Errorf("%d records in the partition, want %d", got, r.sent)
			}
		})
	}
}

// TestStoredWithTooFewReplicas: a partition has stored a batch, and lacks replicas since. Kafka shows it to no reader
// before they are back. Until then the sink cannot tell whether it is there, and it must not be sent again.
func TestStoredWithTooFewReplicas(t *testing.T) { virtual(t, testStoredWithTooFewReplicas) }
func testStoredWithTooFewReplicas(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	var few atomic.Bool
	c.ControlKey(int16(kmsg.ListOffsets), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		ask := req.(*kmsg.ListOffsetsRequest)
		if !few.Load() || ask.ReplicaID != -1 || ask.Topics[0].Partitions[0].Timestamp != client.Latest {
			return nil, nil, false
		}
		resp := ask.ResponseKind().(*kmsg.ListOffsetsResponse)
		answer, p := kmsg.NewListOffsetsResponseTopic(), kmsg.NewListOffsetsResponseTopicPartition()
		p.Partition, p.Offset = 1, 1
		answer.Topic, answer.Partitions = "t", append(answer.Partitions, p)
		resp.Topics = append(resp.Topics, answer)
		return resp, nil, true
	})
	var q kept
	r := withQuarantine(t, c, &q, aMoment)
	r.send(t, "t", 1, "a")
	r.until(t, "the first record", func() bool { return r.ackedTotal() == 1 })
	few.Store(true)
	faults := c.Fault(
		kfake.Fault{Keys: produceKey, Topic: "t", Partitions: []int32{1}, Err: kerr.NotEnoughReplicasAfterAppend},
		kfake.Fault{Keys: produceKey, Topic: "t", Partitions: []int32{1}, Err: kerr.NotEnoughReplicas, Count: -1},
	)
	r.send(t, "t", 1, "a")
	r.holdOf(t, "t", 1, "NOT_ENOUGH_REPLICAS")
	r.send(t, "t", 0, "x")
	r.until(t, "the record set aside", func() bool { return len(q.values()) == 1 })
	list := q.records()
	r.PartitionsBack("t") // since the start
	for range 2 {
		if there, err := r.Stored(r.ctx, list); err == nil || !strings.Contains(err.Error(), "NOT_ENOUGH_REPLICAS") {
			t.Errorf("Stored() = %v, %v while nobody can know", there, err)
		}
	}
	few.Store(false)
	faults.Remove()
	if there, err := r.Stored(r.ctx, list); err != nil || !slices.Equal(there, []bool{true}) {
		t.Errorf("Stored() = %v, %v; want it to be there", there, err)
	}
	if !r.PartitionsBack("t") {
		t.Error("nobody hears that the others can be tried")
	}
}

// TestStoredBeforePartitionsWereAdded: a broker stored a batch, and its answer was lost. While the event is in
// quarantine, partitions are added, and its key belongs elsewhere. It is found where it is. Once it has left
// quarantine, also because an operator has discarded it, the partition's offsets go on.
func TestStoredBeforePartitionsWereAdded(t *testing.T) {
	t.Parallel()
	const before, now = 2, 5
	key := ""
	for i := 0; key == ""; i++ {
		if k := strconv.Itoa(i); codec.PartitionOf([]byte(k), before) == 1 && codec.PartitionOf([]byte(k), now) != 1 {
			key = k
		}
	}
	for _, discarded := range []bool{false, true} {
		runVirtual(t, fmt.Sprintf("discarded=%t", discarded), func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(before, "t"))
			var mended, lost atomic.Bool
			mended.Store(true)
			withoutLeader(c, &mended)
			var q kept
			r := withQuarantine(t, c, &q, aMoment)
			r.send(t, "t", ByKey, key)
			r.until(t, "the first record", func() bool { return r.ackedTotal() == 1 })
			r.network.setDecide(func([]byte) cut {
				if lost.Swap(true) {
					return cutBefore
				}
				mended.Store(false)
				return cutAnswer
			})
			r.send(t, "t", ByKey, key)
			r.until(t, "the record set aside", func() bool { return len(q.values()) == 1 })
			r.network.setDecide(nil)
			mended.Store(true)
			admin(t, c, func(ctx context.Context, client *kafka.Client) error {
				resp, err := client.CreatePartitions(ctx, &kafka.CreatePartitionsRequest{Topics: []kafka.TopicPartitionsConfig{{Name: "t", Count: now}}})
				return errors.Join(err, resp.Errors["t"])
			})
			r.until(t, "the new partitions", func() bool {
				r.Kafka.mu.Lock()
				defer r.Kafka.mu.Unlock()
				return len(r.topics["t"].lanes) == now && r.topics["t"].lanes[1].leader >= 0
			})
			if !discarded {
				there, err := r.Stored(r.ctx, q.records())
				if err != nil || !slices.Equal(there, []bool{true}) {
					t.Errorf("Stored() = %v, %v; want it to be there", there, err)
				}
			}
			of := Group{Topic: "t", Key: []byte(key)}
			if !r.HoldBack(of) || !r.Free(of) {
				t.Error("the key does not go on")
			}
			r.Kafka.mu.Lock()
			defer r.Kafka.mu.Unlock()
			if r.topics["t"].lanes[1].doubt != nil {
				t.Error("nothing is in quarantine, and the partition is still in doubt")
			}
		})
	}
}

// TestStopBehindAnOutage: Kafka has just come back when the relay stops, and a partition has no
// leader yet. What waited for it is delivered, and does not go to quarantine.
func TestStopBehindAnOutage(t *testing.T) { virtual(t, testStopBehindAnOutage) }
func testStopBehindAnOutage(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	var q kept
	r := withQuarantine(t, c, &q, time.Hour)
	r.Kafka.mu.Lock()
	r.timing.election = time.Hour
	r.Kafka.mu.Unlock()
	fault := c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Partitions: []int32{1}, Err: kerr.NotLeaderForPartition, Count: -1})
	r.send(t, "t", 1, "a")
	h := r.holdOf(t, "t", 1, "NOT_LEADER_OR_FOLLOWER")
	r.send(t, "t", 0, "b")
	r.until(t, "the other partition", func() bool { return r.ackedTotal() == 1 })
	r.SetAside()
	r.until(t, "some tries more", func() bool { return r.holdOf(t, "t", 1, h.Reason).Attempts > h.Attempts+5 })
	fault.Remove()
	r.until(t, "the held one", func() bool { return r.ackedTotal() == 2 })
	if got := q.values(); len(got) > 0 {
		t.Errorf("set aside: %q", got)
	}
}
