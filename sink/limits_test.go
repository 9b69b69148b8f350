package sink

import (
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestI7LimitBytes: with the broker away Submit stops at the limit, and all of
// the memory comes back.
func TestI7LimitBytes(t *testing.T) {
	t.Parallel()
	const limit = 256 << 10
	for _, known := range []bool{false, true} {
		runVirtual(t, fmt.Sprint("topic known ", known), func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(8, "t"))
			r := newRig(t, c, func(o *Options) { o.LimitBytes = limit; o.RequestTimeout = 300_000_000 })
			r.network.setDown(!known)
			r.start(t)
			if known {
				r.send(t, "t", ByKey, "k")
				r.drained(t)
				r.network.setDown(true)
				r.network.setDecide(func([]byte) cut { return cutBefore })
			}
			tail := strings.Repeat("x", 700)
			var sending sync.WaitGroup
			sending.Go(func() {
				for i := range 5000 {
					if err := r.trySend(r.ctx, "t", ByKey, fmt.Sprint(i%50), tail); err != nil {
						t.Error(err)
						return
					}
				}
			})
			full := func() bool {
				r.Kafka.mu.Lock()
				defer r.Kafka.mu.Unlock()
				return r.buffer.full
			}
			r.until(t, "Submit waits", full)
			if used := r.Status().InFlightBytes; used > limit+blockSize+blockOverhead || used < limit/2 {
				t.Errorf("%d bytes in flight, limit %d", used, limit)
			}
			r.network.setDown(false)
			r.network.setDecide(nil)
			over := int64(0)
			finished := make(chan struct{})
			go func() { sending.Wait(); close(finished) }()
			r.until(t, "all submitted", func() bool {
				over = max(over, r.Status().InFlightBytes)
				select {
				case <-finished:
					return true
				default:
					return false
				}
			})
			r.drained(t)
			r.check(t, "t")
			// Spreading over the partitions may cost a block for each.
			if bound := int64(limit + 9*(blockSize+blockOverhead)); over > bound {
				t.Errorf("%d bytes at most in flight, want at most %d", over, bound)
			}
			r.Kafka.mu.Lock()
			defer r.Kafka.mu.Unlock()
			if kept := freeBytes(&r.buffer.pool); kept > limit+9*(blockSize+blockOverhead) {
				t.Errorf("%d bytes of free blocks kept, limit %d", kept, limit)
			}
		})
	}
}

func TestManyPartitions(t *testing.T) { virtual(t, testManyPartitions) }
func testManyPartitions(t *testing.T) {
	const lanes = 5000
	c := newCluster(t, kfake.NumBrokers(3), kfake.SeedTopics(lanes, "t"))
	r := newRig(t, c, nil).start(t)
	for round := range 2 {
		for p := range int32(lanes) {
			r.send(t, "t", p, fmt.Sprint(round))
		}
	}
	r.drained(t)
	var requests int
	r.counts.do(func() { requests = r.counts.requests })
	if requests > 2*lanes/10 {
		t.Errorf("%d requests for %d records, want many lanes in one", requests, 2*lanes)
	}
}

func TestLargeRecord(t *testing.T) { virtual(t, testLargeRecord) }
func testLargeRecord(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1))
	limit := "20000000"
	must.OK(t, c.CreateTopic("t", 2, map[string]string{"max.message.bytes": limit}))
	r := newRig(t, c, func(o *Options) { o.LimitBytes = 1 << 20 }).start(t)
	for i := range 6 {
		tail := ""
		if i%3 == 1 {
			tail = strings.Repeat("x", 10_000_000)
		}
		must.OK(t, r.trySend(r.ctx, "t", 0, "k", tail))
	}
	r.drained(t)
	r.check(t, "t")
}

// TestNarrowBroker: a broker closes the connection on a request that is larger than its
// socket.request.max.bytes.
func TestNarrowBroker(t *testing.T) {
	t.Parallel()
	for _, broker := range []struct {
		limit uint32
		told  bool
		count int
	}{{200_000, true, 3000}, {200_000, false, 3000}, {20_000, true, 150}, {20_000, false, 150}} {
		limit, told := broker.limit, broker.told
		runVirtual(t, fmt.Sprint("it tells its limit of ", limit, " ", told), func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(3, "t"))
			c.ControlKey(int16(kmsg.DescribeConfigs), func(req kmsg.Request) (kmsg.Response, error, bool) {
				c.KeepControl()
				resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
				asked := kmsg.NewDescribeConfigsResponseResource()
				asked.ResourceType, asked.ResourceName = kmsg.ConfigResourceTypeBroker, "0"
				if told {
					value, entry := fmt.Sprint(limit), kmsg.NewDescribeConfigsResponseResourceConfig()
					entry.Name, entry.Value = "socket.request.max.bytes", &value
					asked.Configs = append(asked.Configs, entry)
				} else {
					asked.ErrorCode = kerr.ClusterAuthorizationFailed.Code
				}
				resp.Resources = append(resp.Resources, asked)
				return resp, nil, true
			})
			r := newRig(t, c, nil)
			r.network.setDecide(func(request []byte) cut {
				if binary.BigEndian.Uint32(request) > limit {
					return cutBefore
				}
				return pass
			})
			for i := range broker.count {
				must.OK(t, r.trySend(r.ctx, "t", int32(i%3), "k", strings.Repeat("x", 500)))
			}
			r.start(t)
			r.drained(t)
			r.check(t, "t")
		})
	}
}

// TestClosedForAnotherReason: a broker refuses a topic, and closes every second connection because its login
// has expired. It reads the same request on the next connection, so the size is not at fault.
func TestClosedForAnotherReason(t *testing.T) { virtual(t, testClosedForAnotherReason) }
func testClosedForAnotherReason(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Err: kerr.TopicAuthorizationFailed, Count: -1})
	r := newRig(t, c, nil)
	var requests atomic.Int32
	r.network.setDecide(func(request []byte) cut {
		if len(request) > 5000 && requests.Add(1)%2 == 0 {
			return cutBefore
		}
		return pass
	})
	r.send(t, "t", 0, strings.Repeat("x", 5000))
	r.start(t)
	r.until(t, "closed connections", func() bool {
		for _, h := range r.Status().Holds {
			if h.Reason == closedOn.Reason {
				t.Fatalf("the size is blamed: %s", hintOf(h))
			}
		}
		return requests.Load() > 6*client.QuietFailures
	})
}
