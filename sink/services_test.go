package sink

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit/must"
)

// quarantining starts a sink with a quarantine and a checkpoint, on a topic t with two partitions.
func quarantining(t *testing.T, topicAfter time.Duration, change func(*Options)) (*rig, *kept) {
	t.Helper()
	c, q := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t")), &kept{}
	r := newRig(t, c, func(o *Options) {
		if o.AwaitRecovery = true; change != nil {
			change(o)
		}
	}).start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{
		Quarantine: given(Quarantine{Keep: q.keep, TopicAfter: topicAfter}),
		Register:   func(context.Context, map[Partition]int64) error { return nil },
	}))
	r.ReplayOver(1)
	return r, q
}

// settled waits until every record is acknowledged, and returns what is in quarantine as "number scope reason".
func (r *rig) settled(t *testing.T, q *kept) (list []string) {
	t.Helper()
	r.until(t, "everything settled", func() bool { return r.ackedTotal() == r.sent })
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, set := range q.list {
		list = append(list, strings.TrimSpace(fmt.Sprint(number(t, *set.Record), " ", set.Scope, " ", set.Reason)))
	}
	return list
}

func closesAbove(limit uint32) func([]byte) cut {
	return func(request []byte) cut {
		if binary.BigEndian.Uint32(request) > limit {
			return cutBefore
		}
		return pass
	}
}

// TestHiddenRequestLimit: an event above a limit that the broker does not state blocks only its own key. One just
// below the limit survives cut connections, and so does a large one after the limit was raised.
func TestHiddenRequestLimit(t *testing.T) { virtual(t, testHiddenRequestLimit) }
func testHiddenRequestLimit(t *testing.T) {
	const limit = 50_000
	r, q := quarantining(t, time.Hour, nil)
	r.network.setDecide(closesAbove(limit))
	r.send(t, "t", 0, "large")
	must.OK(t, r.trySend(r.ctx, "t", 0, "large", strings.Repeat("x", limit)))
	r.send(t, "t", 0, "other")
	r.send(t, "t", 0, "large")
	r.send(t, "t", 1, "other")
	want := []string{"1 refused " + RequestTooLarge, "3 behind"}
	if got := r.settled(t, q); !slices.Equal(got, want) {
		t.Fatalf("in quarantine: %q, want %q", got, want)
	}
	if detail := q.list[0].Refusal.String(); !strings.Contains(detail, fmt.Sprint("the broker's limit of ", limit)) {
		t.Errorf("detail %q lacks the exact limit", detail)
	}
	for _, next := range []struct{ limit, size int }{{limit, limit - 300}, {10 * limit, 2 * limit}} {
		var requests atomic.Int32
		r.network.setDecide(func(request []byte) cut {
			if requests.Add(1) <= 10 {
				return cutBefore
			}
			return closesAbove(uint32(next.limit))(request)
		})
		must.OK(t, r.trySend(r.ctx, "t", 0, "other", strings.Repeat("x", next.size)))
		if got := r.settled(t, q); !slices.Equal(got, want) {
			t.Errorf("%+v: in quarantine: %q, want %q", next, got, want)
		}
	}
	if records := readTopic(t, r.cluster, "t"); len(records[0]) != 4 || len(records[1]) != 1 {
		t.Errorf("the partitions have %d and %d records, want 4 and 1", len(records[0]), len(records[1]))
	}
}

// TestMeasureLimit: only an exact limit counts as one.
func TestMeasureLimit(t *testing.T) {
	t.Parallel()
	const eventHubs = 1_046_528
	random, calls, sent := rand.New(rand.NewPCG(1, 2)), 0, 0
	for name, c := range map[string]struct {
		closes func(size int) bool
		want   int
	}{
		"a limit":              {func(size int) bool { return size > eventHubs }, eventHubs},
		"an outage":            {func(int) bool { return true }, 0},
		"a healthy broker":     {func(int) bool { return false }, 0},
		"every second request": {func(int) bool { calls++; return calls%2 == 0 }, 0},
		"random cuts":          {func(int) bool { return random.IntN(2) == 0 }, 0},
		"a slow, flaky link":   {func(size int) bool { return size > 500_000+random.IntN(20_000) && random.IntN(100) > 0 }, 0},
		"a cut after some bytes": {func(size int) bool {
			if sent += size; sent <= eventHubs {
				return false
			}
			sent = 0
			return true
		}, 0},
	} {
		for range 50 {
			got, _ := measureLimit(func(size int) outcome {
				if c.closes(size) {
					return probeClosed
				}
				return probeAnswered
			}, 1_200_000, 0)
			if got != c.want {
				t.Errorf("%s: limit %d, want %d", name, got, c.want)
				break
			}
		}
	}
}

// TestRefuseOversize: the configured limit holds for a single record, after compression.
func TestRefuseOversize(t *testing.T) {
	t.Parallel()
	for compression, want := range map[string][]string{"none": {"0 refused " + RequestTooLarge, "2 behind"}, "gzip": nil} {
		runVirtual(t, compression, func(t *testing.T) {
			r, q := quarantining(t, time.Hour, func(o *Options) {
				o.Compression, o.MaxBatchBytes, o.MaxRequestBytes, o.RefuseOversize = compression, 10_000, 10_000, true
			})
			r.network.setDecide(func(request []byte) cut {
				if size := binary.BigEndian.Uint32(request); size > 10_000 {
					t.Errorf("a request of %d bytes", size)
				}
				return pass
			})
			must.OK(t, r.trySend(r.ctx, "t", 0, "large", strings.Repeat("x", 10_000)))
			r.send(t, "t", 0, "other")
			r.send(t, "t", 0, "large")
			if got := r.settled(t, q); !slices.Equal(got, want) {
				t.Errorf("in quarantine: %q, want %q", got, want)
			}
		})
	}
}

// TestPolicyViolationIsThrottling: it passes, and moves nothing to quarantine while other partitions flow.
func TestPolicyViolationIsThrottling(t *testing.T) { virtual(t, testPolicyViolationIsThrottling) }
func testPolicyViolationIsThrottling(t *testing.T) {
	r, q := quarantining(t, 100*time.Millisecond, nil)
	var over atomic.Bool
	r.cluster.ControlKey(int16(kmsg.Produce), func(req kmsg.Request) (kmsg.Response, error, bool) {
		r.cluster.KeepControl()
		if over.Load() || !slices.ContainsFunc(batches(req), func(b sentBatch) bool { return b.partition == 0 }) {
			return nil, nil, false
		}
		return refuse(req, kerr.PolicyViolation.Code), nil, true
	})
	r.send(t, "t", 0, "a")
	if h := r.holdOf(t, "t", 0, "POLICY_VIOLATION"); h.Class != Passing || !h.IsThrottled() || strings.Contains(hintOf(h), "create") {
		t.Errorf("hold %+v, with hint %q", h, hintOf(h))
	}
	r.send(t, "t", 1, "b")
	r.until(t, "the other partition", func() bool { return r.ackedTotal() > 0 })
	time.Sleep(time.Second)
	over.Store(true)
	if got := r.settled(t, q); got != nil {
		t.Errorf("in quarantine: %q", got)
	}
	r.check(t, "t")
}

// TestI1DuplicateSequence: the answer acknowledges a batch that was sent before, and no other. The
// checkpoint's offset neither goes back nor passes records.
func TestI1DuplicateSequence(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		first     cut
		from, to  int32 // requests that get the answer
		epochLost int
	}{
		"after a lost answer":   {cutAnswer, 2, 2, 0},
		"once, without a cause": {pass, 1, 1, 0},
		"for another batch":     {pass, 1, 3, 1},
	} {
		runVirtual(t, name, func(t *testing.T) {
			r, q := quarantining(t, time.Hour, nil)
			for range 5 {
				r.send(t, "t", 0, "a")
			}
			r.settled(t, q)
			var requests atomic.Int32
			r.network.setDecide(func([]byte) cut {
				if requests.Add(1) == 1 {
					return c.first
				}
				return pass
			})
			r.cluster.ControlKey(int16(kmsg.Produce), func(req kmsg.Request) (kmsg.Response, error, bool) {
				r.cluster.KeepControl()
				if n := requests.Load(); n < c.from || n > c.to {
					return nil, nil, false
				}
				return refuse(req, kerr.DuplicateSequenceNumber.Code), nil, true
			})
			r.send(t, "t", 0, "a")
			r.drained(t)
			if offset := r.Progress(100).Grown[Partition{Topic: "t", Number: 0}]; offset != 5 && offset != 6 {
				t.Errorf("offset %d for the checkpoint, want 5 or 6", offset)
			}
			r.send(t, "t", 0, "a")
			r.drained(t)
			r.check(t, "t")
			if offset := r.Progress(100).Grown[Partition{Topic: "t", Number: 0}]; offset != 7 {
				t.Errorf("offset %d after the next batch, want 7", offset)
			}
			if lost := r.Lost(r.ctx); len(lost) > 0 {
				t.Errorf("records count as lost: %v", lost)
			}
			r.counts.do(func() {
				if r.counts.lost != c.epochLost {
					t.Errorf("the sequence was lost %d times, want %d", r.counts.lost, c.epochLost)
				}
			})
		})
	}
}

// TestUnsupportedCodec: the hint names the codec's setting only if one is in use.
func TestUnsupportedCodec(t *testing.T) {
	t.Parallel()
	for _, codec := range []string{"none", "lz4"} {
		runVirtual(t, codec, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Err: kerr.UnsupportedForMessageFormat, Count: -1})
			r := newRig(t, c, func(o *Options) { o.Compression = codec }).start(t)
			r.send(t, "t", 0, "a")
			if hint := hintOf(r.holdOf(t, "t", 0, "UNSUPPORTED_FOR_MESSAGE_FORMAT")); strings.Contains(hint, "kafka.compression") != (codec != "none") {
				t.Errorf("hint %q", hint)
			}
		})
	}
}
