package sink

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/testkit/must"
)

// keyIn is a key of a partition.
func keyIn(partition int32, of int) string {
	key := "k"
	for codec.PartitionOf([]byte(key), of) != partition {
		key += "k"
	}
	return key
}

// TestPartitionThatIsNoMore: events were set aside for a partition, and the topic is made anew without it. Their keys
// belong to other partitions now, so all of them can be tried.
func TestPartitionThatIsNoMore(t *testing.T) { virtual(t, testPartitionThatIsNoMore) }
func testPartitionThatIsNoMore(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(3, "t"), kfake.MaxVersions(kversion.V4_2_0()))
	var q kept
	r := withQuarantine(t, c, &q, aMoment)
	c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Partitions: []int32{2}, Err: kerr.NotEnoughReplicas, Count: -1})
	r.send(t, "t", ByKey, keyIn(2, 3))
	r.holdOf(t, "t", 2, "NOT_ENOUGH_REPLICAS")
	r.send(t, "t", ByKey, keyIn(0, 3))
	r.until(t, "the record set aside", func() bool { return len(q.values()) == 1 })
	r.PartitionsBack("t") // since the start
	must.OK(t, c.DeleteTopic("t"))
	must.OK(t, c.CreateTopic("t", 2, nil))
	r.until(t, "the new number", func() bool {
		r.Kafka.mu.Lock()
		defer r.Kafka.mu.Unlock()
		return len(r.topics["t"].lanes) == 2
	})
	if !r.PartitionsBack("t") {
		t.Error("nobody hears that the events can be tried")
	}
}

// TestFewerPartitionsSetNothingAside: the only topic was missing for long, and comes back with fewer partitions. While the
// sink doubts that number, the others have no leader. That is no fault of theirs.
func TestFewerPartitionsSetNothingAside(t *testing.T) { virtual(t, testFewerPartitionsSetNothingAside) }
func testFewerPartitionsSetNothingAside(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(3, "t"), kfake.MaxVersions(kversion.V4_2_0()))
	var q kept
	r := withQuarantine(t, c, &q, aMoment)
	key := keyIn(2, 3)
	r.send(t, "t", ByKey, key)
	r.drained(t)
	fault := c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Err: kerr.UnknownTopicOrPartition, Count: -1})
	r.send(t, "t", ByKey, key)
	r.holdOf(t, "t", 2, "UNKNOWN_TOPIC_OR_PARTITION")
	must.OK(t, c.DeleteTopic("t"))
	h := r.holdOf(t, "t", -1, "UNKNOWN_TOPIC_OR_PARTITION")
	r.until(t, "its time", func() bool { return time.Since(h.Since) > 2*aMoment })
	fault.Remove()
	must.OK(t, c.CreateTopic("t", 2, nil))
	r.until(t, "nothing in flight", func() bool { return r.Status().InFlightRecords == 0 })
	if got := q.values(); len(got) > 0 {
		t.Errorf("set aside: %q", got)
	}
}

// TestOldLoginIsNoOutage: a broker closes each connection whose login is old (connections.max.reauth.ms). The next one
// works, so the time of a missing topic goes on. After an outage it begins again.
func TestOldLoginIsNoOutage(t *testing.T) { virtual(t, testOldLoginIsNoOutage) }
func testOldLoginIsNoOutage(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	var toClose atomic.Int32
	c.ControlKey(int16(kmsg.Metadata), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if len(req.(*kmsg.MetadataRequest).Topics) == 0 || toClose.Load() == 0 {
			return nil, nil, false
		}
		toClose.Add(-1)
		return nil, errors.New("the login is old"), true
	})
	var q kept
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true })
	r.timing.metadata = time.Hour // a slow machine makes no outage
	must.OK(t, r.start(t).Recover(r.ctx, Recovery{Quarantine: given(Quarantine{Keep: q.keep, TopicAfter: time.Hour})}))
	r.send(t, "missing", ByKey, "a")
	since := func(closed int32) time.Time {
		toClose.Store(closed)
		r.until(t, "closed connections", func() bool { return toClose.Load() == 0 })
		h := r.holdOf(t, "missing", -1, "UNKNOWN_TOPIC_OR_PARTITION")
		r.until(t, "an answer", func() bool { return r.holdOf(t, "missing", -1, h.Reason).Attempts > h.Attempts })
		r.Kafka.mu.Lock()
		defer r.Kafka.mu.Unlock()
		return slices.MaxFunc([]time.Time{h.Since, r.contact.answersSince}, time.Time.Compare) // the age that isolation.Decide uses
	}
	began := since(0)
	if !since(1).Equal(began) {
		t.Error("the time begins again after one closed connection")
	}
	if !since(10 * client.QuietFailures).After(began) {
		t.Error("the time goes on after an outage")
	}
}

// TestTopicThatAPredecessorWaitedFor: a relay that is killed cannot set a refused topic aside, as a stop does. Its
// successor does not wait the whole time again: with a kill each minute, the slot would never move. A topic that
// is new gets its time.
func TestTopicThatAPredecessorWaitedFor(t *testing.T) { virtual(t, testTopicThatAPredecessorWaitedFor) }
func testTopicThatAPredecessorWaitedFor(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t", "closed"))
	c.Fault(kfake.Fault{Keys: produceKey, Topic: "closed", Err: kerr.TopicAuthorizationFailed, Count: -1})
	stream := func(r *rig) {
		for _, topic := range []string{"missing", "closed", "t"} {
			r.send(t, topic, ByKey, "a")
		}
	}
	before := newRig(t, c, nil).start(t)
	stream(before)
	before.until(t, "the last record", func() bool { return before.ackedTotal() == 1 })
	_ = before.stop() // two records are in flight

	var q kept
	r := withQuarantine(t, c, &q, time.Hour, Partition{Topic: "t"})
	stream(r)
	r.send(t, "new", ByKey, "a")
	r.until(t, "the older records set aside", func() bool { return len(q.values()) >= 2 })
	looks := r.holdOf(t, "new", -1, "UNKNOWN_TOPIC_OR_PARTITION").Attempts
	r.until(t, "some looks more", func() bool { return r.holdOf(t, "new", -1, "UNKNOWN_TOPIC_OR_PARTITION").Attempts > looks+2 })
	if got := q.values(); len(got) != 2 {
		t.Errorf("set aside: %v, want the records of the topics missing and closed", got)
	}
}

// TestTopicThatManyEventsHavePassed: a few events of a refused topic hold the slot. They go before their time when
// a start would have to read much again.
func TestTopicThatManyEventsHavePassed(t *testing.T) { virtual(t, testTopicThatManyEventsHavePassed) }
func testTopicThatManyEventsHavePassed(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t", "closed"))
	c.Fault(kfake.Fault{Keys: produceKey, Topic: "closed", Err: kerr.TopicAuthorizationFailed, Count: -1})
	var q kept
	r := withQuarantine(t, c, &q, time.Hour)
	pass := func(sixteenths int) { // of the memory, one by one: it is never full
		for range sixteenths {
			acked := r.ackedTotal()
			must.OK(t, r.trySend(r.ctx, "t", ByKey, "a", strings.Repeat("x", int(r.opt.LimitBytes/16))))
			r.until(t, "its ack", func() bool { return r.ackedTotal() > acked })
		}
	}
	pass(17) // these do not count
	r.send(t, "missing", ByKey, "a")
	r.send(t, "closed", ByKey, "a")
	r.holdOf(t, "closed", 0, TopicDenied)
	r.holdOf(t, "missing", -1, TopicMissing)
	pass(8)
	r.until(t, "the time of a new topic", func() bool { return time.Since(r.holdOf(t, "missing", -1, TopicMissing).Since) > 2*shortly })
	if got := q.values(); len(got) > 0 {
		t.Fatalf("set aside too early: %v", got)
	}
	pass(9)
	r.until(t, "both records set aside", func() bool { return len(q.values()) == 2 })
}
