package sink

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/testkit/must"
)

var produceKey = []kmsg.Key{kmsg.Produce}

// TestPassingAnswers: whatever passing thing a broker says, stored or not, the
// records arrive once and in order.
func TestPassingAnswers(t *testing.T) {
	t.Parallel()
	for _, e := range []*kerr.Error{
		kerr.NotEnoughReplicas, kerr.NotEnoughReplicasAfterAppend, kerr.RequestTimedOut, kerr.LeaderNotAvailable,
		kerr.NotLeaderForPartition, kerr.UnknownTopicOrPartition, kerr.KafkaStorageError, kerr.NetworkException,
		kerr.ThrottlingQuotaExceeded, kerr.UnknownServerError, kerr.TopicAuthorizationFailed, kerr.CorruptMessage,
	} {
		runVirtual(t, e.Message, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
			c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Partitions: []int32{0}, Err: e, Count: 4})
			r := newRig(t, c, nil).start(t)
			for i := range 50 {
				r.send(t, "t", int32(i%2), "k")
			}
			r.drained(t)
			r.check(t, "t")
			got := 0
			r.counts.do(func() {
				for _, n := range r.counts.failed {
					got += n
				}
			})
			if got != 4 {
				t.Errorf("%d failed attempts counted, want 4", got)
			}
		})
	}
}

// TestI8SameBytesAfterUnknownOutcome: a batch that may be stored goes again
// byte for byte, although more records wait by then.
func TestI8SameBytesAfterUnknownOutcome(t *testing.T) {
	t.Parallel()
	for _, e := range []*kerr.Error{kerr.NotEnoughReplicasAfterAppend, kerr.RequestTimedOut, kerr.NotLeaderForPartition, kerr.KafkaStorageError} {
		runVirtual(t, e.Message, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			var r *rig
			var seen []sentBatch
			var mu sync.Mutex
			observe(c, func(b sentBatch) {
				mu.Lock()
				seen = append(seen, b)
				mu.Unlock()
			})
			fault := c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Err: e, Count: 3})
			r = newRig(t, c, nil).start(t)
			r.send(t, "t", 0, "k")
			for n := 1; n <= 3; n++ {
				must.OK(t, fault.Wait(r.ctx, n))
				r.send(t, "t", 0, "k") // waits behind the first
			}
			r.drained(t)
			r.check(t, "t")
			mu.Lock()
			defer mu.Unlock()
			for i := 1; i < 4; i++ {
				if !bytes.Equal(seen[0].raw, seen[i].raw) {
					t.Errorf("attempt %d is not the same bytes", i+1)
				}
			}
		})
	}
}

// TestI2CutConnections breaks every third request in each way.
func TestI2CutConnections(t *testing.T) {
	t.Parallel()
	for name, how := range map[string]cut{"before": cutBefore, "half": cutHalf, "answer": cutAnswer} {
		runVirtual(t, name, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(3, "t"))
			r := newRig(t, c, nil)
			n := 0
			r.network.setDecide(func([]byte) cut {
				if n++; n%3 != 0 {
					return pass
				}
				return how
			})
			r.start(t)
			for i := range 300 {
				r.send(t, "t", ByKey, fmt.Sprint(i%17))
				if i%10 == 9 { // a pause, so that there are many requests
					r.until(t, "ten more", func() bool { return r.ackedTotal() == r.sent })
				}
			}
			r.drained(t)
			r.check(t, "t")
			if r.counts.failures("connection") == 0 {
				t.Error("no attempt failed: the test tests nothing")
			}
		})
	}
}

// TestI2OneUnsettledBatchPerPartition watches the broker's side: sequences go
// up without a gap, and only the newest batch is ever repeated.
func TestI2OneUnsettledBatchPerPartition(t *testing.T) {
	virtual(t, testI2OneUnsettledBatchPerPartition)
}
func testI2OneUnsettledBatchPerPartition(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(4, "t"))
	var mu sync.Mutex
	type state struct {
		next int32
		last []byte
	}
	lanes := make(map[int32]*state)
	var wrong error
	observe(c, func(b sentBatch) {
		mu.Lock()
		defer mu.Unlock()
		s := lanes[b.partition]
		if s == nil {
			s = &state{}
			lanes[b.partition] = s
		}
		switch {
		case b.ProducerID < 0:
			wrong = errors.New("a batch without producer id")
		case bytes.Equal(b.raw, s.last):
		case b.FirstSequence == s.next:
			s.next, s.last = s.next+b.NumRecords, b.raw
		default:
			wrong = fmt.Errorf("partition %d: sequence %d, want %d or a repeat", b.partition, b.FirstSequence, s.next)
		}
	})
	for p := range int32(4) {
		c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Partitions: []int32{p}, Err: kerr.NotEnoughReplicasAfterAppend, Count: 5})
	}
	r := newRig(t, c, nil).start(t)
	for i := range 3000 {
		r.send(t, "t", ByKey, fmt.Sprint(i))
	}
	r.drained(t)
	r.check(t, "t")
	mu.Lock()
	defer mu.Unlock()
	if wrong != nil {
		t.Error(wrong)
	}
}

func TestLeaderMoves(t *testing.T) { virtual(t, testLeaderMoves) }
func testLeaderMoves(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(3), kfake.SeedTopics(6, "t"))
	r := newRig(t, c, nil).start(t)
	for i := range 3000 {
		r.send(t, "t", ByKey, fmt.Sprint(i%100))
		if i%100 == 0 {
			p := int32(i / 100 % 6)
			must.OK(t, c.MoveTopicPartition("t", p, (c.LeaderFor("t", p)+1)%3))
			r.until(t, "half of it acked", func() bool { return r.ackedTotal() > i/2 })
		}
	}
	r.drained(t)
	r.check(t, "t")
}

func TestBrokerDownAtStart(t *testing.T) { virtual(t, testBrokerDownAtStart) }
func testBrokerDownAtStart(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, nil)
	r.network.setDown(true)
	r.start(t)
	r.send(t, "t", ByKey, "k")
	h := r.holdOf(t, "", -1, "connection_refused")
	if h.Class != Passing || problem.Hint(h.Err) == "" {
		t.Errorf("hold %+v, want a passing one with a hint", h)
	}
	if s := r.Status(); !s.LastContact.IsZero() {
		t.Errorf("last contact %v, though no broker ever answered", s.LastContact)
	}
	r.network.setDown(false)
	r.drained(t)
	r.check(t, "t")
}

// TestLastContact: metadata from the library's memory is not a sign of life.
func TestLastContact(t *testing.T) { virtual(t, testLastContact) }
func testLastContact(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, func(o *Options) { o.RequestTimeout = 100_000_000 }).start(t)
	r.send(t, "t", ByKey, "k")
	r.drained(t)
	c.Close()
	r.send(t, "t", ByKey, "k")
	attempts := r.holdOf(t, "", -1, "connection_refused").Attempts
	before := r.Status().LastContact
	r.until(t, "more attempts", func() bool { return r.holdOf(t, "", -1, "connection_refused").Attempts > attempts+5 })
	if after := r.Status().LastContact; !after.Equal(before) {
		t.Errorf("last contact moved from %v to %v after the broker was gone", before, after)
	}
}

// TestReach: a command does not wait for ever for a cluster that does not answer.
func TestReach(t *testing.T) { virtual(t, testReach) }
func testReach(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1))
	r := newRig(t, c, nil)
	if _, err := r.client.Reach(r.ctx, time.Minute); err != nil {
		t.Error(err)
	}
	r.client.CloseIdle()
	r.network.setDown(true)
	if _, err := r.client.Reach(r.ctx, 100*time.Millisecond); problem.Hint(err) == "" || !strings.Contains(err.Error(), "connection refused") {
		t.Errorf("got %v", err)
	}
}

func TestProducerIDComesLate(t *testing.T) { virtual(t, testProducerIDComesLate) }
func testProducerIDComesLate(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	fault := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.InitProducerID}, Err: kerr.CoordinatorLoadInProgress, Count: 3})
	observe(c, func(b sentBatch) {
		if b.ProducerID < 0 || fault.Hits() < 3 {
			t.Errorf("batch with producer id %d after %d refusals", b.ProducerID, fault.Hits())
		}
	})
	r := newRig(t, c, nil).start(t)
	r.send(t, "t", ByKey, "k")
	r.drained(t)
	r.check(t, "t")
}

// TestProducerIDRefused: the hold stays visible although metadata is fine.
func TestProducerIDRefused(t *testing.T) { virtual(t, testProducerIDRefused) }
func testProducerIDRefused(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	fault := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.InitProducerID}, Err: kerr.ClusterAuthorizationFailed, Count: -1})
	r := newRig(t, c, nil).start(t)
	r.send(t, "t", ByKey, "k")
	must.OK(t, fault.Wait(r.ctx, 2))
	r.until(t, "contact", func() bool { return !r.Status().LastContact.IsZero() })
	h := r.holdOf(t, "", -1, "CLUSTER_AUTHORIZATION_FAILED")
	contact := r.Status().LastContact
	r.until(t, "more contact", func() bool { return r.Status().LastContact.After(contact) })
	if s := r.Status(); s.HoldCount == 0 || h.Class != Permanent {
		t.Errorf("status %+v, want the permanent hold", s)
	}
	fault.Remove()
	r.drained(t)
}

// TestNoProducerIDs: some services that speak Kafka's protocol have no idempotent producers. They close the connection,
// or answer with an error. The hold says so, and does not name addresses or versions.
func TestNoProducerIDs(t *testing.T) {
	t.Parallel()
	for _, answers := range []bool{false, true} {
		runVirtual(t, fmt.Sprintf("answers=%t", answers), func(t *testing.T) {
			versions := kversion.V4_2_0()
			versions.SetMaxKeyVersion(int16(kmsg.InitProducerID), -1)
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"), kfake.MaxVersions(versions))
			if answers {
				c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.InitProducerID}, Err: kerr.UnsupportedVersion, Count: -1})
			}
			r := newRig(t, c, nil).start(t)
			if h := r.holdOf(t, "", -1, "no_idempotent_producers"); h.Class != Permanent || !strings.Contains(problem.Hint(h.Err.(*client.Error)), "idempotent producers") {
				t.Errorf("%v: %s", h.Class, problem.Hint(h.Err.(*client.Error)))
			}
		})
	}
}

func TestSequenceLost(t *testing.T) { virtual(t, testSequenceLost) }
func testSequenceLost(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, nil).start(t)
	r.send(t, "t", ByKey, "k")
	r.until(t, "the first", func() bool { return r.ackedTotal() == 1 })
	c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Err: kerr.OutOfOrderSequenceNumber})
	var mu sync.Mutex
	var last sentBatch
	observe(c, func(b sentBatch) {
		mu.Lock()
		last = b
		mu.Unlock()
	})
	for range 5 {
		r.send(t, "t", ByKey, "k")
	}
	r.drained(t)
	r.check(t, "t")
	r.counts.do(func() {
		if r.counts.lost != 1 {
			t.Errorf("%d sequence losses counted, want 1", r.counts.lost)
		}
	})
	mu.Lock()
	defer mu.Unlock()
	if last.ProducerEpoch != 1 {
		t.Errorf("epoch %d after the loss, want 1", last.ProducerEpoch)
	}
}

// TestForgottenProducerID: the cluster does not know our producer id any more, in whatever epoch. The sink takes another.
func TestForgottenProducerID(t *testing.T) { virtual(t, testForgottenProducerID) }
func testForgottenProducerID(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	r := newRig(t, c, nil).start(t)
	r.sendAll(t, 10)
	r.drained(t)
	r.Kafka.mu.Lock()
	forgotten := r.session.current.id
	r.Kafka.mu.Unlock()
	c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Err: kerr.InvalidProducerIDMapping, Count: -1, When: func(req kmsg.Request) bool {
		return batches(req)[0].ProducerID == forgotten
	}})
	r.sendAll(t, 10)
	r.drained(t)
	r.check(t, "t")
}

func TestFenced(t *testing.T) { virtual(t, testFenced) }
func testFenced(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(4, "t"))
	c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Partitions: []int32{2}, Err: kerr.InvalidProducerEpoch, Count: -1})
	r := newRig(t, c, nil)
	for p := range int32(4) {
		r.send(t, "t", p, "k")
	}
	err := r.Run(r.ctx)
	var e *client.Error
	if !errors.As(err, &e) || e.Verdict.Class != Fenced || e.Topic != "t" || e.Partition != 2 || problem.Hint(e) == "" {
		t.Errorf("Run() = %v, want a fenced client.Error for t/2", err)
	}
}

func TestRunStopsWhileBrokerIsStuck(t *testing.T) { virtual(t, testRunStopsWhileBrokerIsStuck) }
func testRunStopsWhileBrokerIsStuck(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	arrived := neverAnswered(c)
	r := newRig(t, c, nil).start(t)
	r.send(t, "t", ByKey, "k")
	select {
	case <-arrived:
	case <-r.ctx.Done():
		t.Fatal("no request came")
	}
	if err := r.stop(); err != nil {
		t.Errorf("Run() = %v, want nil", err)
	}
	if r.ackedTotal() != 0 {
		t.Error("an ack without an answer")
	}
}

func TestOptions(t *testing.T) {
	t.Parallel()
	ok := Options{Brokers: []string{"a:1"}, Acked: func([]Ack) {}}
	for name, c := range map[string]struct {
		change func(*Options)
		want   string
	}{
		"fine":        {func(*Options) {}, ""},
		"no brokers":  {func(o *Options) { o.Brokers = nil }, "broker"},
		"no acked":    {func(o *Options) { o.Acked = nil }, "Acked"},
		"compression": {func(o *Options) { o.Compression = "brotli" }, `"brotli"`},
		"mechanism":   {func(o *Options) { o.Security.Mechanism = "GSSAPI" }, `"GSSAPI"`},
	} {
		opt := ok
		c.change(&opt)
		k, err := New(opt)
		if c.want == "" && (err != nil || k.String() != "kafka a:1") {
			t.Errorf("%s: New() = %v, %v", name, k, err)
		}
		if c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: New() = %v, want an error about %s", name, err, c.want)
		}
	}
}

// raise changes max.message.bytes of a topic.
func raise(t *testing.T, c *kfake.Cluster, topic, value string) {
	t.Helper()
	admin(t, c, func(ctx context.Context, client *kafka.Client) error {
		resp, err := client.IncrementalAlterConfigs(ctx, &kafka.IncrementalAlterConfigsRequest{
			Resources: []kafka.IncrementalAlterConfigsRequestResource{{
				ResourceType: kafka.ResourceTypeTopic, ResourceName: topic,
				Configs: []kafka.IncrementalAlterConfigsRequestConfig{{Name: "max.message.bytes", Value: value, ConfigOperation: kafka.ConfigOperationSet}},
			}},
		})
		if err != nil {
			return err
		}
		return resp.Resources[0].Error
	})
}

// TestLateRepeat: Kafka takes a batch, or does not, and the connection breaks. Until it is sent again its
// records are late, and Kafka would remove them at once. They get the time of sending, and a broker
// that has them recognises them.
func TestLateRepeat(t *testing.T) {
	t.Parallel()
	for name, first := range map[string]cut{"stored": cutAnswer, "not stored": cutHalf} {
		runVirtual(t, name, func(t *testing.T) {
			const late = 100 * time.Millisecond
			c := newCluster(t, kfake.SeedTopics(1, "t"))
			r := newRig(t, c, func(o *Options) { o.LateAfter = late }).start(t)
			began := time.Now()
			var mu sync.Mutex
			var sent []sentBatch
			r.network.setDecide(func(request []byte) cut {
				mu.Lock()
				defer mu.Unlock()
				sent = append(sent, parseProduce(t, request))
				switch {
				case len(sent) == 1:
					return first
				case time.Since(began) < 3*late:
					return cutBefore
				}
				return pass
			})
			for range 3 {
				r.send(t, "t", 0, "k")
			}
			r.drained(t)
			r.check(t, "t")
			mu.Lock()
			defer mu.Unlock()
			for i, b := range sent[1:] {
				if b.FirstSequence == sent[0].FirstSequence && (b.NumRecords != sent[0].NumRecords || len(b.raw) > len(sent[0].raw)) {
					t.Errorf("repeat %d has %d records in %d bytes, and the first had %d in %d", i+1, b.NumRecords, len(b.raw), sent[0].NumRecords, len(sent[0].raw))
				}
			}
			if first == cutAnswer {
				return // what is there keeps its time
			}
			for _, rec := range readTopic(t, c, "t")[0] {
				if rec.Time.Before(began.Add(late)) {
					t.Errorf("a record has the time %s, and was sent after %s", rec.Time, began.Add(3*late))
				}
			}
		})
	}
}

// TestLateRecords: Kafka removes records by their time, so one that is late gets the time of
// sending, unless the application has chosen its time. A batch that goes again soon has the bytes that it had.
func TestLateRecords(t *testing.T) { virtual(t, testLateRecords) }
func testLateRecords(t *testing.T) {
	c := newCluster(t, kfake.SeedTopics(1, "t"))
	r := newRig(t, c, func(o *Options) { o.LateAfter = time.Hour }).start(t)
	began := time.Now().Truncate(time.Millisecond)
	var lost atomic.Bool
	r.network.setDecide(func([]byte) cut {
		if lost.Swap(true) {
			return pass
		}
		return cutAnswer
	})
	old, recent := time.UnixMilli(1_700_000_000_000), began.Add(-time.Minute)
	for i, at := range []time.Time{old, recent, old} {
		must.OK(t, r.Submit(r.ctx, &Record{Topic: "t", Key: []byte("k"), Value: []byte{byte(i)}, Time: at, Dated: i == 2}))
	}
	r.until(t, "the records", func() bool { return r.ackedTotal() == 3 })
	got := readTopic(t, c, "t")[0]
	if len(got) != 3 {
		t.Fatalf("%d records, want 3", len(got))
	}
	if got[0].Time.Before(began) || !got[1].Time.Equal(recent) || !got[2].Time.Equal(old) {
		t.Errorf("times %v, %v and %v, want that of the sending, %v and %v", got[0].Time, got[1].Time, got[2].Time, recent, old)
	}
}
