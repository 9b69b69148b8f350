package sink

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestSettleTopic: nothing else is submitted that could show anew that others take theirs. So it is enough that one has before:
// a topic that is not there, and a partition that lacks replicas, are set aside.
func TestSettleTopic(t *testing.T) { virtual(t, testSettleTopic) }
func testSettleTopic(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "few"))
	c.Fault(kfake.Fault{Keys: produceKey, Topic: "few", Partitions: []int32{1}, Err: kerr.NotEnoughReplicas, Count: -1})
	for _, topic := range []string{"few", "missing"} {
		var q kept
		r := withQuarantine(t, c, &q, aMoment)
		r.send(t, "few", 0, "before")
		r.until(t, "the first record", func() bool { return r.ackedTotal() == 1 })
		r.send(t, topic, 1, "a")
		must.OK(t, r.SettleTopic(r.ctx, topic))
		r.until(t, "the record set aside", func() bool { return len(q.values()) == 1 })
	}
}

// TestSettleTopicWithoutProof: nothing was ever delivered, so the names of the topics may be wrong. Then nothing is set aside.
func TestSettleTopicWithoutProof(t *testing.T) { virtual(t, testSettleTopicWithoutProof) }
func testSettleTopicWithoutProof(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1))
	var q kept
	r := withQuarantine(t, c, &q, aMoment)
	r.send(t, "late", ByKey, "a")
	settled := make(chan error, 1)
	go func() { settled <- r.SettleTopic(r.ctx, "late") }()
	r.until(t, "a hold for long", func() bool {
		holds := r.Status().Holds
		return len(holds) > 0 && time.Since(holds[0].Since) > 3*aMoment
	})
	must.OK(t, c.CreateTopic("late", 1, nil))
	if err := <-settled; err != nil || r.ackedTotal() != 1 || len(q.values()) > 0 {
		t.Errorf("SettleTopic() = %v with %d acks, %d in quarantine", err, r.ackedTotal(), len(q.values()))
	}
}

// TestSettleTopicBesideAnother: what waits for another topic does not matter.
func TestSettleTopicBesideAnother(t *testing.T) { virtual(t, testSettleTopicBesideAnother) }
func testSettleTopicBesideAnother(t *testing.T) {
	var q kept
	r := withQuarantine(t, newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t")), &q, time.Hour)
	r.send(t, "missing", ByKey, "a")
	r.holdOf(t, "missing", -1, "UNKNOWN_TOPIC_OR_PARTITION")
	r.send(t, "t", 0, "b")
	if err := r.SettleTopic(r.ctx, "t"); err != nil || r.ackedTotal() != 1 {
		t.Errorf("SettleTopic() = %v with %d acks", err, r.ackedTotal())
	}
}

// TestPartitionThatBlocksEverything: a gap is filled, or the next session waits for what is in flight, and the last events belong to a
// partition that lacks replicas. The others have taken theirs before.
func TestPartitionThatBlocksEverything(t *testing.T) { virtual(t, testPartitionThatBlocksEverything) }
func testPartitionThatBlocksEverything(t *testing.T) {
	for _, waits := range []func(*Kafka, bool){(*Kafka).Blocking, (*Kafka).Settling} {
		c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
		var q kept
		r := withQuarantine(t, c, &q, aMoment)
		r.send(t, "t", 0, "a")
		r.until(t, "the first record", func() bool { return r.ackedTotal() == 1 })
		c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Partitions: []int32{1}, Err: kerr.NotEnoughReplicas, Count: -1})
		r.send(t, "t", 1, "b")
		waits(r.Kafka, true)
		r.until(t, "the record set aside", func() bool { return len(q.values()) == 1 })
	}
}

// TestSettlingWithoutProof: everything waits for a topic that is missing. Nothing was ever delivered, so its name may be wrong.
func TestSettlingWithoutProof(t *testing.T) { virtual(t, testSettlingWithoutProof) }
func testSettlingWithoutProof(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1))
	var q kept
	r := withQuarantine(t, c, &q, aMoment)
	r.send(t, "late", ByKey, "a")
	r.Settling(true)
	r.until(t, "a hold for long", func() bool {
		holds := r.Status().Holds
		return len(holds) > 0 && time.Since(holds[0].Since) > 3*aMoment
	})
	must.OK(t, c.CreateTopic("late", 1, nil))
	r.until(t, "the event in Kafka", func() bool { return r.ackedTotal() == 1 })
	if len(q.values()) > 0 {
		t.Errorf("%d events are in quarantine", len(q.values()))
	}
}

// TestRefusedAtAMissingTopic: a row that makes no event does not take older or newer events of its topic along, unless something
// shows that the topic's name is right. They would be published under that name only.
func TestRefusedAtAMissingTopic(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		written   []Partition // by predecessors
		delivered bool        // by us
		aside     bool
	}{
		"others are delivered":        {delivered: true, aside: true},
		"predecessors have delivered": {written: []Partition{{Topic: "t"}}, aside: true},
		"nothing was ever delivered":  {},
	} {
		runVirtual(t, name, func(t *testing.T) {
			cluster := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			var q kept
			after := aMoment
			if c.delivered {
				after = time.Hour // it goes at once
			}
			r := withQuarantine(t, cluster, &q, after, c.written...)
			if c.delivered {
				r.send(t, "t", 0, "a")
				r.until(t, "the first record", func() bool { return r.ackedTotal() == 1 })
			}
			r.send(t, "missing", ByKey, "a")
			older := r.sent - 1
			refused := make(chan error, 1)
			go func() {
				refused <- r.Refuse(r.ctx, &Record{Topic: "missing", Partition: ByKey, Key: []byte("b"), Value: []byte("row"), Tag: Tag{Tx: 9, Commit: 9}}, &stored.Failure{Code: "not_mappable"})
			}()
			if !c.aside {
				r.until(t, "some looks", func() bool { return r.holdOf(t, "missing", -1, "UNKNOWN_TOPIC_OR_PARTITION").Attempts > 20 })
				if err := cluster.CreateTopic("missing", 1, nil); err != nil {
					t.Fatal(err)
				}
			}
			if err := <-refused; err != nil {
				t.Fatal(err)
			}
			r.until(t, "everything settled", func() bool { return r.ackedTotal() == r.sent+1 })
			want := []string{"row refused"}
			if c.aside {
				want = []string{fmt.Sprintf("%d topic", older), "row refused"}
			}
			if got := q.values(); !slices.Equal(got, want) {
				t.Errorf("set aside: %q, want %q", got, want)
			}
		})
	}
}

// TestBehindARowAtAMissingTopic: later events of the row's key wait for their topic, too, where its name may be wrong.
func TestBehindARowAtAMissingTopic(t *testing.T) { virtual(t, testBehindARowAtAMissingTopic) }
func testBehindARowAtAMissingTopic(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1))
	var q kept
	r := withQuarantine(t, c, &q, aMoment)
	if err := r.Refuse(r.ctx, &Record{Topic: "late", Partition: ByKey, Key: []byte("a"), Value: []byte("row"), Tag: Tag{Tx: 9, Commit: 9}}, &stored.Failure{Code: "not_mappable"}); err != nil {
		t.Fatal(err)
	}
	r.send(t, "late", ByKey, "a")
	r.holdOf(t, "late", -1, "UNKNOWN_TOPIC_OR_PARTITION")
	if err := c.CreateTopic("late", 1, nil); err != nil {
		t.Fatal(err)
	}
	r.until(t, "both in quarantine", func() bool { return len(q.values()) == 2 })
	if got := q.values(); !slices.Equal(got, []string{"row refused", "0 behind"}) {
		t.Errorf("set aside: %q", got)
	}
}
