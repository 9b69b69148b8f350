package sink

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestProgressAfterPartitionsWereAdded: what several partitions had queued comes
// together in one when there are more, and not in the order of commits. The offsets
// for a successor must not pass a record that may come again.
func TestProgressAfterPartitionsWereAdded(t *testing.T) {
	virtual(t, testProgressAfterPartitionsWereAdded)
}
func testProgressAfterPartitionsWereAdded(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	var open atomic.Bool
	c.ControlKey(int16(kmsg.Produce), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if open.Load() {
			return nil, nil, false
		}
		return refuse(req, 19), nil, true // NOT_ENOUGH_REPLICAS: nothing is stored
	})
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery, o.MaxBatchBytes = true, 400 }).start(t)
	err := r.Recover(r.ctx, Recovery{
		TransactionalID: "walpost-test",
		Register:        func(context.Context, map[Partition]int64) error { return nil },
	})
	must.OK(t, err)
	r.ReplayOver(1)
	const records = 120
	for n := range records {
		r.submit(t, event(strconv.Itoa(n), "key "+strconv.Itoa(n%20), "v", n+1))
	}
	r.until(t, "partitions", func() bool { lanes, _ := r.knows("t"); return lanes == 2 })
	admin(t, c, func(ctx context.Context, client *kafka.Client) error {
		resp, err := client.CreatePartitions(ctx, &kafka.CreatePartitionsRequest{Topics: []kafka.TopicPartitionsConfig{{Name: "t", Count: 5}}})
		return errors.Join(err, resp.Errors["t"])
	})
	r.until(t, "more partitions", func() bool { lanes, _ := r.knows("t"); return lanes == 5 })
	open.Store(true)
	r.until(t, "everything acked", func() bool { return r.ackedTotal() == records })
	there := readTopic(t, c, "t")
	mixed := false
	for settled := uint64(2); settled <= records+1; settled++ {
		for p, offset := range r.Progress(settled).Grown {
			for _, record := range there[p.Number][:offset] {
				n, err := strconv.Atoi(string(record.Headers[0].Value))
				must.OK(t, err)
				if uint64(n+1) >= settled {
					t.Fatalf("below transaction %d everything is settled, and offset %d of partition %d is behind a record of transaction %d", settled, offset, p.Number, n+1)
				}
			}
		}
	}
	for _, partition := range there {
		mixed = mixed || !slices.IsSortedFunc(partition, func(a, b Record) int {
			return len(a.Headers[0].Value)*1000 + int(a.Headers[0].Value[0]) - len(b.Headers[0].Value)*1000 - int(b.Headers[0].Value[0])
		})
	}
	if !mixed {
		t.Error("all partitions are in the order of commits: the test tests nothing")
	}
}

// refuse answers a produce request with a code for each partition.
func refuse(req kmsg.Request, code int16) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ProduceResponse)
	for _, t := range req.(*kmsg.ProduceRequest).Topics {
		rt := kmsg.NewProduceResponseTopic()
		rt.Topic = t.Topic
		for _, p := range t.Partitions {
			rp := kmsg.NewProduceResponseTopicPartition()
			rp.Partition, rp.ErrorCode = p.Partition, code
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
	}
	return resp
}

// registry is what a checkpoint would have of producers.
type registry struct {
	mu      sync.Mutex
	durable []Producer
	calls   int
	fail    bool
}

func (r *registry) register(_ context.Context, list []Producer) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls++
	if r.fail {
		return errors.New("refused")
	}
	r.durable = slices.Clone(list)
	return nil
}

func (r *registry) has(p Producer) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Contains(r.durable, p)
}

// TestI11ProducerIsDurableBeforeItWrites: also the next epoch, with a transactional
// id and without.
func TestI11ProducerIsDurableBeforeItWrites(t *testing.T) {
	t.Parallel()
	for _, id := range []string{"walpost-test", ""} {
		runVirtual(t, "id "+id, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			known := &registry{}
			var early, batchesSeen atomic.Int32
			epochs := map[int16]bool{}
			c.ControlKey(int16(kmsg.Produce), func(req kmsg.Request) (kmsg.Response, error, bool) {
				c.KeepControl()
				for _, b := range batches(req) {
					epochs[b.ProducerEpoch] = true
					if !known.has(Producer{ID: b.ProducerID, Epoch: b.ProducerEpoch}) {
						early.Add(1)
					}
				}
				if batchesSeen.Add(1) == 2 {
					return refuse(req, 45), nil, true // OUT_OF_ORDER_SEQUENCE_NUMBER: the sink takes another epoch
				}
				return nil, nil, false
			})
			r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
			must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: id, RegisterProducers: known.register}))
			for n := range 4 {
				r.submit(t, event(strconv.Itoa(n), "a", "v", n))
				r.until(t, "the record", func() bool { return r.ackedTotal() == n+1 })
			}
			if early.Load() > 0 || len(epochs) != 2 {
				t.Errorf("%d batches of a producer that was not durable; epochs %v, want 2", early.Load(), epochs)
			}
		})
	}
}

// TestI11NothingIsSentByAnUnknownProducer: the checkpoint is another relay's.
func TestI11NothingIsSentByAnUnknownProducer(t *testing.T) {
	virtual(t, testI11NothingIsSentByAnUnknownProducer)
}
func testI11NothingIsSentByAnUnknownProducer(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	sent := neverAnswered(c)
	known := &registry{fail: true}
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	ctx, cancel := context.WithCancel(r.ctx)
	ended := make(chan error, 1)
	go func() {
		ended <- r.Recover(ctx, Recovery{TransactionalID: "walpost-test", RegisterProducers: known.register})
	}()
	r.submit(t, event("1", "a", "v", 1))
	r.until(t, "a few tries", func() bool { known.mu.Lock(); defer known.mu.Unlock(); return known.calls > 3 })
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("Recover() = %v", err)
	}
	if len(sent) > 0 {
		t.Error("a record was sent")
	}
}

// TestProducersOfPredecessors: they stay known, because missing events may be looked for at any age. Where
// they are not known, the list says so for ever.
func TestProducersOfPredecessors(t *testing.T) { virtual(t, testProducersOfPredecessors) }
func testProducersOfPredecessors(t *testing.T) {
	for _, unknown := range []bool{false, true} {
		c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
		old := ran(t, c, event("1", "a", "v", 1))
		known := &registry{}
		r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
		plan := Recovery{
			TransactionalID: "walpost-test", Producers: []Producer{old, {ID: 1 << 40}}, Offsets: map[Partition]int64{{Topic: "t"}: 0}, RegisterProducers: known.register,
		}
		if unknown {
			plan.Producers = nil
		}
		must.OK(t, r.Recover(r.ctx, plan))
		own := Producer{ID: r.session.current.id, Epoch: r.session.current.epoch}
		r.ReplayOver(10)
		for range 4 {
			r.Progress(10)
		}
		r.until(t, "the list", func() bool { return known.has(own) })
		known.mu.Lock()
		if Complete(known.durable) == unknown || !unknown && !slices.Contains(known.durable, Producer{ID: 1 << 40}) {
			t.Errorf("unknown=%t: %v", unknown, known.durable)
		}
		known.mu.Unlock()
	}
}

// TestForeignPartitions: another tool may have left events in them, and none has come of their topic. Without an
// event they are not ours, and the first one registers its partition like a new one.
func TestForeignPartitions(t *testing.T) { virtual(t, testForeignPartitions) }
func testForeignPartitions(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t", "theirs"))
	old := ran(t, c, event("0", "a", "v", 0))
	for _, taken := range []bool{true, false} {
		var mu sync.Mutex
		registered := make(map[Partition]int64)
		r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
		plan := Recovery{
			TransactionalID: "walpost-" + strconv.FormatBool(taken), Offsets: map[Partition]int64{{Topic: "t"}: 0, {Topic: "theirs"}: 0},
			Register: func(_ context.Context, offsets map[Partition]int64) error {
				mu.Lock()
				defer mu.Unlock()
				maps.Copy(registered, offsets)
				return nil
			},
		}
		if !taken {
			plan.Producers = []Producer{old}
		}
		must.OK(t, r.Recover(r.ctx, plan))
		send := func(n int, topic string) {
			e := event(strconv.Itoa(n), "a", strconv.FormatBool(taken), n)
			e.Topic = topic
			r.submit(t, e)
			r.until(t, "the record", func() bool { return r.ackedTotal() == n })
		}
		send(1, "t")
		r.ReplayOver(10)
		grown, foreign := r.Progress(10).Grown, r.Foreign()
		_, known := grown[Partition{Topic: "theirs"}]
		if want := []Partition{{Topic: "theirs"}}; taken && (known || !slices.Equal(foreign, want)) || !taken && (!known || len(foreign) > 0) {
			t.Errorf("taken over: %t; grown %v, foreign %v", taken, grown, foreign)
		}
		send(2, "theirs")
		mu.Lock()
		if _, again := registered[Partition{Topic: "theirs"}]; again != taken {
			t.Errorf("taken over: %t; registered %v", taken, registered)
		}
		mu.Unlock()
	}
}

// TestProtectionSaysWhatCannotBeRead: there is nothing to read at the first start.
func TestProtectionSaysWhatCannotBeRead(t *testing.T) { virtual(t, testProtectionSaysWhatCannotBeRead) }
func testProtectionSaysWhatCannotBeRead(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Fetch}, Topic: "t", Partitions: []int32{0}, Err: kerr.TopicAuthorizationFailed, Count: 1000})
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
	err := r.Recover(r.ctx, Recovery{
		TransactionalID: "walpost-test",
		Register:        func(context.Context, map[Partition]int64) error { return nil },
	})
	must.OK(t, err)
	r.submit(t, event("1", "a", "v", 1))
	r.until(t, "the record", func() bool { return r.ackedTotal() == 1 })
	r.until(t, "the protection", func() bool { return r.Status().Protection.Tail != "" })
}

// TestProgressFollowsWhatIsSettled: a partition has had many more batches than the sink remembers, and the newest transactions
// are not settled. The offset for a successor is before these, and not far.
func TestProgressFollowsWhatIsSettled(t *testing.T) {
	t.Parallel()
	const batches = 200 // each of one record and one transaction
	for settled := uint64(2); settled <= batches+1; settled++ {
		k := &Kafka{progress: progress{ackedLanes: make(map[*lane]struct{}), register: func(context.Context, map[Partition]int64) error { return nil }}}
		l := &lane{topic: &topic{name: "t"}}
		for n := range batches {
			k.progress.onAcked(l, &batch{n: 1, oldest: uint64(n + 1), newest: uint64(n + 1)}, int64(n))
		}
		exact := int64(settled - 1)
		if got := k.Progress(settled).Grown[Partition{Topic: "t", Number: 0}]; got > exact || got < exact-batches/8 {
			t.Fatalf("below transaction %d everything is settled: offset %d, want %d or a little less", settled, got, exact)
		}
	}
}
