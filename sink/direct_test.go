package sink

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestForeignTopicsAreNotAskedFor: a cluster may have a hundred thousand partitions
// that are none of ours.
func TestForeignTopicsAreNotAskedFor(t *testing.T) { virtual(t, testForeignTopicsAreNotAskedFor) }
func testForeignTopicsAreNotAskedFor(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(3), kfake.SeedTopics(3, "a", "b", "foreign"))
	var asked atomic.Int32
	c.ControlKey(int16(kmsg.Metadata), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		r := req.(*kmsg.MetadataRequest)
		if r.Topics == nil {
			t.Error("all topics were asked for")
		}
		for _, topic := range r.Topics {
			asked.Add(1)
			if *topic.Topic == "foreign" {
				t.Error("the foreign topic was asked for")
			}
		}
		return nil, nil, false
	})
	r := newRig(t, c, nil).start(t)
	for range 9 {
		r.send(t, "a", int32(r.sent%3), "")
		r.send(t, "b", int32(r.sent%3), "")
	}
	r.drained(t)
	if asked.Load() == 0 {
		t.Error("no topic was asked for: the test tests nothing")
	}
}

// ledByNewBroker gives partition 0 of topic t to a broker that was not there before.
func ledByNewBroker(t *testing.T, c *kfake.Cluster) {
	t.Helper()
	id, _, err := c.AddNode(-1, 0)
	must.OK(t, err)
	must.OK(t, c.MoveTopicPartition("t", 0, id))
}

// withHourlyCache makes kafka-go refresh its metadata cache only once an hour, which is half the request timeout.
func withHourlyCache(o *Options) { o.RequestTimeout = 2 * time.Hour }

// TestNewBrokerIsMetAtOnce: the library does not look by itself for an hour here.
func TestNewBrokerIsMetAtOnce(t *testing.T) { virtual(t, testNewBrokerIsMetAtOnce) }
func testNewBrokerIsMetAtOnce(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, withHourlyCache)
	r.start(t)
	r.send(t, "t", 0, "")
	r.drained(t)
	ledByNewBroker(t, c)
	for range 3 {
		r.send(t, "t", 0, "")
	}
	r.drained(t)
}

// TestFirstLookInVain: no broker was there when the library looked, and it does not
// look by itself for an hour here.
func TestFirstLookInVain(t *testing.T) { virtual(t, testFirstLookInVain) }
func testFirstLookInVain(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, withHourlyCache)
	r.network.setDown(true)
	r.start(t)
	r.send(t, "t", 0, "")
	r.until(t, "a hold", func() bool { return r.Status().Holds != nil })
	r.network.setDown(false)
	r.drained(t)
}

// TestControllerGone: the controller that the library knows is dead, and a broker
// that it does not know leads.
func TestControllerGone(t *testing.T) { virtual(t, testControllerGone) }
func testControllerGone(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(3), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, withHourlyCache)
	r.start(t)
	r.send(t, "t", 0, "")
	r.drained(t)
	cluster, err := r.client.Metadata(r.ctx, []string{"t"})
	must.OK(t, err)
	ledByNewBroker(t, c)
	must.OK(t, c.RemoveNode(cluster.ControllerID))
	r.send(t, "t", 0, "")
	r.drained(t)
}

// TestTopicThatIsLeftOut: a broker that does not mention a topic does not have it.
func TestTopicThatIsLeftOut(t *testing.T) { virtual(t, testTopicThatIsLeftOut) }
func testTopicThatIsLeftOut(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	c.ControlKey(int16(kmsg.Metadata), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		r := req.(*kmsg.MetadataRequest)
		r.Topics = slices.DeleteFunc(r.Topics, func(t kmsg.MetadataRequestTopic) bool { return *t.Topic == "left-out" })
		return nil, nil, false
	})
	r := newRig(t, c, nil).start(t)
	r.send(t, "left-out", 0, "")
	r.send(t, "t", 0, "")
	r.holdOf(t, "left-out", -1, "UNKNOWN_TOPIC_OR_PARTITION")
}

// TestManyTopics: what is asked in several requests is all taken over, and what one
// of them could not tell comes with the next round.
func TestManyTopics(t *testing.T) { virtual(t, testManyTopics) }
func testManyTopics(t *testing.T) {
	var names []string
	for i := range 3*client.TopicsPerRequest + 1 {
		names = append(names, fmt.Sprint("t", i))
	}
	c := newCluster(t, kfake.NumBrokers(2), kfake.SeedTopics(1, names...))
	var cuts atomic.Int32
	c.ControlKey(int16(kmsg.Metadata), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		if n := len(req.(*kmsg.MetadataRequest).Topics); n > client.TopicsPerRequest {
			t.Errorf("%d topics in a request, want %d at most", n, client.TopicsPerRequest)
		} else if n == client.TopicsPerRequest && cuts.Add(1) == 2 {
			return nil, errors.New("cut"), true
		}
		return nil, nil, false
	})
	r := newRig(t, c, nil)
	for _, name := range names { // all before the first look
		r.send(t, name, 0, "")
	}
	r.start(t)
	r.drained(t)
	if cuts.Load() < 2 {
		t.Error("no request was cut: the test tests nothing")
	}
}
