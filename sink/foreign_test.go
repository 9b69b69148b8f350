package sink

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/testkit/must"
)

// elsewhere is a rig whose brokers are configured by a name. That leads to one cluster, and for a
// while to another one, when the first cannot be reached. Nothing may be written to the other.
func elsewhere(t *testing.T) (r *rig, away func(bool)) {
	t.Helper()
	ours, theirs := newCluster(t, kfake.ClusterID("ours"), kfake.NumBrokers(1), kfake.SeedTopics(1, "t")), newCluster(t, kfake.ClusterID("theirs"), kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	observe(theirs, func(sentBatch) { t.Error("a batch for another cluster") })
	var gone atomic.Bool
	const name = "kafka.test:9092"
	r = newRig(t, ours, func(o *Options) {
		o.Brokers = []string{name}
		o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			switch {
			case addr == name && gone.Load():
				addr = theirs.ListenAddrs()[0]
			case gone.Load() && slices.Contains(ours.ListenAddrs(), addr):
				return nil, errors.New("connection refused")
			case addr == name:
				addr = ours.ListenAddrs()[0]
			}
			return r.network.dial(ctx, network, addr)
		}
	})
	return r, func(is bool) {
		gone.Store(is)
		r.client.CloseIdle()
	}
}

// TestNameLeadsElsewhere: a name that leads to another cluster for a moment takes no event there, whether the
// sink finds that out by an event, or has seen it before.
func TestNameLeadsElsewhere(t *testing.T) {
	t.Parallel()
	for _, idle := range []bool{false, true} {
		runVirtual(t, fmt.Sprintf("idle=%t", idle), func(t *testing.T) {
			r, away := elsewhere(t)
			r.timing.Foreign = time.Hour
			r.start(t)
			r.send(t, "t", ByKey, "k")
			r.drained(t)
			away(true)
			if idle {
				r.holdOf(t, "", -1, "another_kafka")
			}
			r.send(t, "t", ByKey, "k")
			r.holdOf(t, "t", 0, "another_kafka")
			if h := r.holdOf(t, "", -1, "another_kafka"); !strings.Contains(h.Err.Error(), "ours") || !strings.Contains(h.Err.Error(), "theirs") {
				t.Errorf("%v", h.Err)
			}
			away(false)
			r.drained(t)
			r.check(t, "t")
		})
	}
}

// TestAddressLeadsElsewhere: the address that a broker names leads to another cluster for a moment, as when it
// has another owner. Nothing is written there. Where the ids do not tell the clusters apart, what went there is
// missed, though others have written as much to our topic since.
func TestAddressLeadsElsewhere(t *testing.T) {
	t.Parallel()
	for _, told := range []bool{true, false} {
		runVirtual(t, fmt.Sprintf("told=%t", told), func(t *testing.T) {
			id := "ours"
			if told {
				id = "theirs"
			}
			ours, theirs := newCluster(t, kfake.ClusterID("ours"), kfake.NumBrokers(1), kfake.SeedTopics(2, "t")), newCluster(t, kfake.ClusterID(id), kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
			var gone atomic.Bool
			var r *rig
			r = newRig(t, ours, func(o *Options) {
				o.Brokers = []string{"kafka.test:9092"}
				o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
					if addr == "kafka.test:9092" || !gone.Load() {
						return r.network.dial(ctx, network, ours.ListenAddrs()[0])
					}
					return r.network.dial(ctx, network, theirs.ListenAddrs()[0])
				}
			})
			r.start(t)
			send := func(n int) {
				for range n {
					r.send(t, "t", 0, "")
					r.drained(t)
				}
			}
			predecessor(t, theirs, 40) // a few records more
			send(3)
			gone.Store(true)
			r.client.CloseIdle()
			if told {
				r.send(t, "t", 0, "")
				r.holdOf(t, "t", 0, "another_kafka")
				gone.Store(false)
				r.drained(t)
				r.check(t, "t")
				return
			}
			send(2)
			gone.Store(false)
			r.client.CloseIdle()
			predecessor(t, ours, 80)
			send(1)
			r.until(t, "the loss", func() bool { return len(r.Lost(r.ctx)) > 0 })
		})
	}
}

// TestOneOfOursIsLeft: the only configured name leads to another cluster, and our broker that it led to is away.
// Another one of ours still answers. So the events go there, and the other cluster gets none, however long that lasts.
func TestOneOfOursIsLeft(t *testing.T) { virtual(t, testOneOfOursIsLeft) }
func testOneOfOursIsLeft(t *testing.T) {
	ours, theirs := newCluster(t, kfake.ClusterID("ours"), kfake.NumBrokers(2), kfake.SeedTopics(1, "t")), newCluster(t, kfake.ClusterID("theirs"), kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	observe(theirs, func(sentBatch) { t.Error("a batch for another cluster") })
	must.OK(t, ours.MoveTopicPartition("t", 0, 1))
	const name = "kafka.test:9092"
	away := ours.ListenAddrs()[0]
	var gone atomic.Bool
	var r *rig
	r = newRig(t, ours, func(o *Options) {
		o.Brokers = []string{name}
		o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			switch {
			case addr == name && gone.Load():
				addr = theirs.ListenAddrs()[0]
			case addr == name:
				addr = away
			case addr == away && gone.Load():
				return nil, errors.New("connection refused")
			}
			return r.network.dial(ctx, network, addr)
		}
	})
	r.start(t)
	r.send(t, "t", 0, "k")
	r.drained(t)
	gone.Store(true)
	r.client.CloseIdle()
	r.until(t, "the broker that is left", func() bool { return !slices.Contains(r.client.Bootstrap(), name) })
	r.send(t, "t", 0, "k")
	r.until(t, "the next event", func() bool { return r.ackedTotal() == r.sent })
	r.check(t, "t")
}

// TestI9MovedWhileOursRuns: the configured name leads to another cluster, and ours goes on. The sink stays there, and
// says so, also while it keeps its connections.
func TestI9MovedWhileOursRuns(t *testing.T) { virtual(t, testI9MovedWhileOursRuns) }
func testI9MovedWhileOursRuns(t *testing.T) {
	ours, theirs := newCluster(t, kfake.ClusterID("ours"), kfake.NumBrokers(1), kfake.SeedTopics(1, "t")), newCluster(t, kfake.ClusterID("theirs"), kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	observe(theirs, func(sentBatch) { t.Error("a batch for another cluster") })
	const name = "kafka.test:9092"
	var moved atomic.Bool
	var r *rig
	r = newRig(t, ours, func(o *Options) {
		o.Brokers = []string{name}
		o.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			switch {
			case addr == name && moved.Load():
				addr = theirs.ListenAddrs()[0]
			case addr == name:
				addr = ours.ListenAddrs()[0]
			}
			return r.network.dial(ctx, network, addr)
		}
	})
	r.timing.addresses = 10 * time.Millisecond
	r.start(t)
	for _, renewed := range []bool{false, true} {
		r.send(t, "t", 0, "k")
		r.drained(t)
		must.OK(t, r.Status().Moved)
		moved.Store(true)
		if renewed {
			r.client.CloseIdle()
		}
		r.until(t, "word of the move", func() bool { return r.Status().Moved != nil })
		if text := r.Status().Moved.Error(); !strings.Contains(text, "to cluster theirs") || !strings.Contains(text, "publishing to ours") {
			t.Error(text)
		}
		r.send(t, "t", 0, "k")
		r.drained(t)
		moved.Store(false)
		r.until(t, "the end of it", func() bool { return r.Status().Moved == nil })
	}
	r.check(t, "t")
}

// TestMovedForGood: another cluster takes the place of ours. Its partitions are shorter, and have lost nothing.
func TestMovedForGood(t *testing.T) { virtual(t, testMovedForGood) }
func testMovedForGood(t *testing.T) {
	ours, theirs := newCluster(t, kfake.ClusterID("ours"), kfake.NumBrokers(1), kfake.SeedTopics(1, "t")), newCluster(t, kfake.ClusterID("theirs"), kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	var moved atomic.Bool
	var r *rig
	r = newRig(t, ours, func(o *Options) {
		o.Brokers = []string{"kafka.test:9092"}
		o.Dial = func(ctx context.Context, network, _ string) (net.Conn, error) {
			at := ours
			if moved.Load() {
				at = theirs
			}
			return r.network.dial(ctx, network, at.ListenAddrs()[0])
		}
	})
	r.start(t)
	for range 3 {
		r.send(t, "t", 0, "")
		r.drained(t)
	}
	moved.Store(true)
	r.client.CloseIdle()
	r.send(t, "t", 0, "")
	r.drained(t)
	if n := len(readTopic(t, theirs, "t")[0]); n != 1 {
		t.Fatalf("%d records in the other cluster, want 1: the test tests nothing", n)
	}
	if lost := r.Lost(r.ctx); len(lost) > 0 {
		t.Errorf("lost: %v", lost)
	}
}

// TestTwoClusters: kafka.brokers names brokers of two clusters.
func TestTwoClusters(t *testing.T) { virtual(t, testTwoClusters) }
func testTwoClusters(t *testing.T) {
	one, other := newCluster(t, kfake.ClusterID("one"), kfake.NumBrokers(1)), newCluster(t, kfake.ClusterID("other"), kfake.NumBrokers(1))
	r := newRig(t, one, func(o *Options) { o.Brokers = append(one.ListenAddrs(), other.ListenAddrs()...) }).start(t)
	<-r.ended
	if err := r.runErr; err == nil || !strings.Contains(err.Error(), "cluster one") || !strings.Contains(err.Error(), "of cluster other") || !strings.Contains(problem.Hint(err), "one cluster") {
		t.Errorf("got %v", err)
	}
}
