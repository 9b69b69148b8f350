package sink

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/kafka/dedup"
)

// hugeAnswer announces two thousand million of whatever it should have.
type hugeAnswer struct{ kmsg.Response }

func (hugeAnswer) AppendTo(b []byte) []byte { return append(b, bytes.Repeat([]byte{0x7f}, 64)...) }

// TestWrongAnswers: an answer with a length, and fewer bytes than that, ends no process, whatever it
// answers, and all is published when the answers are right again.
func TestWrongAnswers(t *testing.T) {
	for _, key := range []kmsg.Key{kmsg.ApiVersions, kmsg.Metadata, kmsg.InitProducerID, kmsg.Produce} {
		runVirtual(t, key.Name(), func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			var right atomic.Bool
			c.ControlKey(int16(key), func(req kmsg.Request) (kmsg.Response, error, bool) {
				if right.Load() {
					return nil, nil, false
				}
				c.KeepControl()
				return hugeAnswer{req.ResponseKind()}, nil, true
			})
			r := newRig(t, c, nil).start(t)
			r.send(t, "t", 0, "k")
			var detail string
			r.until(t, "a hold that tells of the answer", func() bool {
				for _, h := range r.Status().Holds {
					if h.Reason == "wrong_answer" {
						detail = h.Err.Error()
						return true
					}
				}
				return false
			})
			if !strings.Contains(detail, c.ListenAddrs()[0]) || !strings.Contains(strings.ToLower(detail), strings.ToLower(key.Name())) {
				t.Errorf("the hold says %q, without the broker or the request", detail)
			}
			right.Store(true)
			r.drained(t)
			r.check(t, "t")
		})
	}
}

// TestManySmallBatches: an answer has hundreds of them, and none is skipped.
func TestManySmallBatches(t *testing.T) { virtual(t, testManySmallBatches) }
func testManySmallBatches(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, nil).start(t)
	const n = 600
	for range n {
		r.send(t, "t", 0, "k")
		r.drained(t)
	}
	next := int64(0)
	if _, err := r.dedup.Scan(r.ctx, dedup.ScanOptions{Topics: func(string) bool { return true }}, func(some []dedup.Record) error {
		for _, s := range some {
			if s.Offset != next {
				t.Errorf("offset %d behind %d", s.Offset, next-1)
			}
			next = s.Offset + 1
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if next != n {
		t.Errorf("%d records read, want %d", next, n)
	}
}
