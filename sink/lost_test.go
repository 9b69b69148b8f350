package sink

import (
	"context"
	"fmt"
	"maps"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestLostUnderTheSink: a topic is created again, and the first new record tells of it, also where
// the partition was quiet since the start, or is another lane now.
func TestLostUnderTheSink(t *testing.T) {
	t.Parallel()
	for _, partitions := range []int32{1, 2, 3} {
		for _, quiet := range []bool{false, true} {
			runVirtual(t, fmt.Sprintf("partitions=%d,quiet=%t", partitions, quiet), func(t *testing.T) {
				c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
				predecessor(t, c, 8)
				r := recovered(t, c, 4)
				if !quiet {
					r.sendAll(t, 8)
					r.drained(t)
				}
				if lost := r.Lost(r.ctx); len(lost) > 0 {
					t.Errorf("lost before anything was: %v", lost)
				}
				must.OK(t, c.DeleteTopic("t"))
				must.OK(t, c.CreateTopic("t", partitions, nil))
				r.send(t, "t", 0, "")
				r.drained(t)
				var lost map[Partition]int64
				r.until(t, "the loss", func() bool { lost = r.Lost(r.ctx); return len(lost) > 0 })
				want := map[Partition]int64{{Topic: "t", Number: 0}: 0, {Topic: "t", Number: 1}: 0}
				if partitions == 1 {
					want[Partition{Topic: "t", Number: 1}] = gone
				}
				if !maps.Equal(lost, want) {
					t.Errorf("lost: %v, want %v", lost, want)
				}
				r.send(t, "t", 0, "")
				r.drained(t)
				if lost := r.Lost(r.ctx); len(lost) > 0 {
					t.Errorf("lost again: %v", lost)
				}
			})
		}
	}
}

// TestLossIsKept: a loss that the relay has not asked for outlives the next Recover, for which the partition is
// long enough. Until it is told, no progress hides it.
func TestLossIsKept(t *testing.T) { virtual(t, testLossIsKept) }
func testLossIsKept(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	recover := func(offsets map[Partition]int64) {
		t.Helper()
		must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "walpost-test", Offsets: offsets, Register: func(context.Context, map[Partition]int64) error { return nil }}))
	}
	recover(nil)
	for range 3 {
		r.send(t, "t", 0, "")
		r.drained(t)
	}
	must.OK(t, c.DeleteTopic("t"))
	must.OK(t, c.CreateTopic("t", 1, nil))
	for range 5 {
		r.send(t, "t", 0, "")
		r.drained(t)
	}
	if grown := r.Progress(100).Grown; len(grown) > 0 {
		t.Errorf("progress before the loss is told: %v", grown)
	}
	recover(map[Partition]int64{{Topic: "t", Number: 0}: 3})
	if lost, want := r.Kafka.Lost(), (map[Partition]int64{{Topic: "t", Number: 0}: 0}); !maps.Equal(lost, want) {
		t.Errorf("lost %v, want %v", lost, want)
	}
	r.ReplayOver(1)
	if grown := r.Progress(100).Grown; len(grown) != 1 {
		t.Errorf("progress after that: %v", grown)
	}
}

// TestLostWithoutNewRecords: a topic that gets no record is deleted and made again under the sink.
func TestLostWithoutNewRecords(t *testing.T) { virtual(t, testLostWithoutNewRecords) }
func testLostWithoutNewRecords(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	predecessor(t, c, 8)
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true })
	r.timing.ends = 10 * time.Millisecond
	r.start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "walpost-test", Offsets: map[Partition]int64{{Topic: "t", Number: 0}: 4, {Topic: "t", Number: 1}: 4}}))
	if lost := r.Lost(r.ctx); len(lost) > 0 {
		t.Errorf("lost before anything was: %v", lost)
	}
	must.OK(t, c.DeleteTopic("t"))
	must.OK(t, c.CreateTopic("t", 2, nil))
	var lost map[Partition]int64
	r.until(t, "the loss", func() bool { lost = r.Lost(r.ctx); return len(lost) > 0 })
	if want := (map[Partition]int64{{Topic: "t", Number: 0}: 0, {Topic: "t", Number: 1}: 0}); !maps.Equal(lost, want) {
		t.Errorf("lost %v, want %v", lost, want)
	}
}

// TestLostAndFilledByOthers: the topic is made anew, and others write more than it had. Only that our batch is
// not there tells, also when new events of ours come before the next look, and when it is from before the start.
func TestLostAndFilledByOthers(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ quiet, restarted bool }{{true, false}, {false, false}, {true, true}, {false, true}} {
		runVirtual(t, fmt.Sprintf("quiet=%t,restarted=%t", c.quiet, c.restarted), func(t *testing.T) {
			quiet, restarted := c.quiet, c.restarted
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			begin := func(offsets map[Partition]int64) *rig {
				r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true })
				r.timing.ends = 300 * time.Millisecond
				r.start(t)
				must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "walpost-test", Offsets: offsets, Register: func(context.Context, map[Partition]int64) error { return nil }}))
				return r
			}
			r := begin(nil)
			for range 5 {
				r.send(t, "t", 0, "")
				r.drained(t)
			}
			if restarted {
				must.OK(t, r.stop())
				r = begin(map[Partition]int64{{Topic: "t", Number: 0}: 5})
			} else {
				ran(t, c, event("other", "a", "v", 1)) // others write here, too
				r.until(t, "a look", func() bool {
					r.Kafka.mu.Lock()
					defer r.Kafka.mu.Unlock()
					l := r.topics.lane(Partition{Topic: "t", Number: 0})
					return l.shared && l.looked == l.written
				})
			}
			if lost := r.Lost(r.ctx); len(lost) > 0 {
				t.Fatalf("lost before anything was: %v", lost)
			}
			must.OK(t, c.DeleteTopic("t"))
			must.OK(t, c.CreateTopic("t", 1, nil))
			var theirs []*Record
			for i := range 20 {
				theirs = append(theirs, event(fmt.Sprint("other", i), "a", "v", 1))
			}
			ran(t, c, theirs...)
			if !quiet {
				r.send(t, "t", 0, "")
			}
			r.until(t, "the loss", func() bool { return len(r.Lost(r.ctx)) > 0 })
		})
	}
}

// TestLeaderLags: a leader that was just elected may say for a moment that a partition ends before
// what it has acknowledged. That is no loss.
func TestLeaderLags(t *testing.T) { virtual(t, testLeaderLags) }
func testLeaderLags(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	predecessor(t, c, 8)
	var behind atomic.Int32
	c.ControlKey(int16(kmsg.ListOffsets), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if behind.Add(1) > 6 {
			return nil, nil, false
		}
		ask := req.(*kmsg.ListOffsetsRequest)
		resp := ask.ResponseKind().(*kmsg.ListOffsetsResponse)
		topic := kmsg.NewListOffsetsResponseTopic()
		topic.Topic = ask.Topics[0].Topic
		for _, asked := range ask.Topics[0].Partitions {
			p := kmsg.NewListOffsetsResponseTopicPartition()
			p.Partition, p.Offset = asked.Partition, 1
			topic.Partitions = append(topic.Partitions, p)
		}
		resp.Topics = append(resp.Topics, topic)
		return resp, nil, true
	})
	r := recovered(t, c, 4)
	if behind.Load() < 6 {
		t.Fatalf("%d answers were behind: the test tests nothing", behind.Load())
	}
	r.sendAll(t, 8)
	r.drained(t)
	if lost := r.Lost(r.ctx); len(lost) > 0 {
		t.Errorf("lost: %v", lost)
	}
}

// TestRetentionLosesNothing: records that went by retention leave the end where it was.
func TestRetentionLosesNothing(t *testing.T) { virtual(t, testRetentionLosesNothing) }
func testRetentionLosesNothing(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	predecessor(t, c, 8)
	deleteRecords(t, c, 2)
	r := recovered(t, c, 4)
	r.sendAll(t, 8)
	r.drained(t)
	if lost := r.Lost(r.ctx); len(lost) > 0 {
		t.Errorf("lost: %v", lost)
	}
}

// deleteRecords removes the first four records of each partition of topic t, as retention does.
func deleteRecords(t *testing.T, c *kfake.Cluster, partitions int32) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()...), kgo.Dialer(dialVirtual))
	must.OK(t, err)
	defer client.Close()
	topic := kmsg.NewDeleteRecordsRequestTopic()
	topic.Topic = "t"
	for i := range partitions {
		p := kmsg.NewDeleteRecordsRequestTopicPartition()
		p.Partition, p.Offset = i, 4
		topic.Partitions = append(topic.Partitions, p)
	}
	request := kmsg.NewDeleteRecordsRequest()
	request.Topics, request.TimeoutMillis = append(request.Topics, topic), 10_000
	if _, err := request.RequestWith(t.Context(), client); err != nil {
		t.Fatal(err)
	}
}

// TestLookGoesOnAfterRetention: others write to the topic, too, and retention has removed the batch of ours that was
// looked for. The next one is looked for.
func TestLookGoesOnAfterRetention(t *testing.T) { virtual(t, testLookGoesOnAfterRetention) }
func testLookGoesOnAfterRetention(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, nil)
	r.timing.ends = 10 * time.Millisecond
	r.start(t)
	looked := func() bool {
		r.Kafka.mu.Lock()
		defer r.Kafka.mu.Unlock()
		l := r.topics.lane(Partition{Topic: "t", Number: 0})
		return l.shared && l.looked == l.written
	}
	for range 3 {
		r.send(t, "t", 0, "")
		r.drained(t)
	}
	ran(t, c, event("other", "a", "v", 1))
	r.until(t, "a look", looked)
	deleteRecords(t, c, 1)
	r.send(t, "t", 0, "")
	r.drained(t)
	r.until(t, "a look for the new batch", looked)
}

// TestLostBesideALeaderlessPartition: what one partition has lost is found while another one has no leader.
func TestLostBesideALeaderlessPartition(t *testing.T) { virtual(t, testLostBesideALeaderlessPartition) }
func testLostBesideALeaderlessPartition(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	predecessor(t, c, 8)
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true })
	r.timing.ends, r.timing.protect.Total = 10*time.Millisecond, time.Hour // longer than the test
	r.start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "walpost-test", Offsets: map[Partition]int64{{Topic: "t", Number: 0}: 4, {Topic: "t", Number: 1}: 4}}))
	var mended atomic.Bool
	withoutLeader(c, &mended)
	must.OK(t, c.DeleteTopic("t"))
	must.OK(t, c.CreateTopic("t", 2, nil))
	var lost map[Partition]int64
	r.until(t, "the loss", func() bool { lost = r.Kafka.Lost(); return len(lost) > 0 })
	if want := (map[Partition]int64{{Topic: "t", Number: 0}: 0}); !maps.Equal(lost, want) {
		t.Errorf("lost %v, want %v", lost, want)
	}
}

// TestNotShownIsNotLost: a partition has a new leader and too few replicas. Kafka does not show our last batch until
// they are back, and has it.
func TestNotShownIsNotLost(t *testing.T) { virtual(t, testNotShownIsNotLost) }
func testNotShownIsNotLost(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, nil).start(t)
	r.send(t, "t", 0, "")
	r.drained(t)
	p := Partition{Topic: "t", Number: 0}
	r.Kafka.mu.Lock()
	ours := r.topics.lane(p).written
	r.Kafka.mu.Unlock()
	showNothing(c, math.MaxInt32)
	if there, end, err := r.dedup.HasWrite(r.ctx, p, -1, ours.Write); !there && err == nil {
		t.Errorf("the batch %+v counts as lost: the partition ends at %d", ours, end)
	}
}

// TestMadeAnewWithFewerPartitions: the partition that had the records is not there any more. That is
// a loss once, and no later start waits for it. When it is there again, it is like any other.
func TestMadeAnewWithFewerPartitions(t *testing.T) { virtual(t, testMadeAnewWithFewerPartitions) }
func testMadeAnewWithFewerPartitions(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	away := Partition{Topic: "t", Number: 1}
	var registered atomic.Bool
	recover := func(offset int64, others map[Partition]int64) map[Partition]int64 {
		t.Helper()
		offsets := map[Partition]int64{{Topic: "t", Number: 0}: 0, away: offset}
		maps.Copy(offsets, others)
		must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "walpost-test", Offsets: offsets, Register: func(_ context.Context, new map[Partition]int64) error {
			if _, there := new[away]; there {
				registered.Store(true)
			}
			return nil
		}}))
		return r.Lost(r.ctx)
	}
	if lost := recover(0, nil); len(lost) > 0 {
		t.Errorf("lost %v, and there was nothing", lost)
	}
	empty := Partition{Topic: "t", Number: 2}
	if lost, want := recover(4, map[Partition]int64{{Topic: "deleted", Number: 0}: 4, empty: 0}), (map[Partition]int64{away: gone, empty: gone}); !maps.Equal(lost, want) {
		t.Errorf("lost %v, want %v", lost, want)
	}
	asked := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.ListOffsets}, Topic: "t", Partitions: []int32{1}, Err: kerr.UnknownTopicOrPartition, Count: -1})
	if lost := recover(gone, nil); len(lost) > 0 {
		t.Errorf("lost again: %v", lost)
	}
	if off := r.Status().Protection.Tail; off != "" || asked.Hits() > 0 {
		t.Errorf("it was asked for %d times; tail off: %q", asked.Hits(), off)
	}
	asked.Remove()
	addPartitions(t, c, "t", 2)
	r.send(t, "t", 1, "")
	r.drained(t)
	if !registered.Load() {
		t.Error("a record was sent to the partition before a successor can know of it")
	}
}

// TestLostWithItsPartition: a quiet topic is made anew under the sink, without the only partition that had records.
func TestLostWithItsPartition(t *testing.T) { virtual(t, testLostWithItsPartition) }
func testLostWithItsPartition(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	predecessor(t, c, 8)
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true })
	r.timing.ends = 10 * time.Millisecond
	r.start(t)
	away := Partition{Topic: "t", Number: 1}
	must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "walpost-test", Offsets: map[Partition]int64{away: 4}}))
	must.OK(t, c.DeleteTopic("t"))
	must.OK(t, c.CreateTopic("t", 1, nil))
	if short, err := r.client.FindTruncated(r.ctx, map[Partition]int64{away: 4}); err != nil || short == nil || *short != away {
		t.Fatalf("a command finds %v, %v", short, err)
	}
	var lost map[Partition]int64
	r.until(t, "the loss", func() bool { lost = r.Lost(r.ctx); return len(lost) > 0 })
	if want := (map[Partition]int64{away: gone}); !maps.Equal(lost, want) {
		t.Errorf("lost %v, want %v", lost, want)
	}
}

// TestBrokerThatKnowsNothing: a broker that its controller cannot reach names no broker, and no topic. That does not say that they are deleted.
func TestBrokerThatKnowsNothing(t *testing.T) { virtual(t, testBrokerThatKnowsNothing) }
func testBrokerThatKnowsNothing(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, nil).start(t)
	r.send(t, "t", ByKey, "a")
	r.drained(t)
	var reached atomic.Bool
	c.ControlKey(int16(kmsg.Metadata), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		return req.ResponseKind(), nil, !reached.Load()
	})
	r.until(t, "the reason", func() bool {
		s := r.Status()
		if len(s.Missing) > 0 {
			t.Fatalf("missing: %q", s.Missing)
		}
		return len(s.Holds) > 0 && s.Holds[0].Reason == "no_brokers"
	})
	reached.Store(true)
	r.send(t, "t", ByKey, "a")
	r.drained(t)
}

// TestI9LostTailAtStop truncates a partition after the sink's first batch, and lets another producer refill it. The
// one check of a stopping relay must find that, because the next relay cannot.
func TestI9LostTailAtStop(t *testing.T) { virtual(t, testI9LostTailAtStop) }
func testI9LostTailAtStop(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, nil).start(t)
	sent := make(chan sentBatch, 10)
	observe(c, func(b sentBatch) { sent <- b })
	for range 2 {
		r.send(t, "t", 0, "")
		r.drained(t)
	}

	must.OK(t, c.DeleteTopic("t"))
	must.OK(t, c.CreateTopic("t", 1, nil))
	client, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()...), kgo.Dialer(dialVirtual), kgo.MaxVersions(kversion.V3_9_0()))
	must.OK(t, err)
	defer client.Close()
	first := kmsg.NewPtrProduceRequest()
	first.Topics = []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: (<-sent).raw}}}}
	response, err := first.RequestWith(t.Context(), client)
	must.OK(t, err)
	must.OK(t, kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode))
	ran(t, c, event("other1", "a", "v", 1), event("other2", "a", "v", 1))

	r.LookAtEnds(r.ctx)
	if !r.Status().Lost {
		t.Error("the loss of the newest batch was not found")
	}
}
