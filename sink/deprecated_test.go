package sink

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/testkit/must"
)

func TestExpect(t *testing.T) {
	t.Parallel()
	r := newRig(t, newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(3, "t")), nil)
	r.Expect([]string{"t"})
	r.start(t)
	r.until(t, "the topic", func() bool { lanes, _ := r.knows("t"); return lanes == 3 })
}

func TestReplayMarksWhatWasInKafka(t *testing.T) {
	t.Parallel()
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	predecessor(t, c, 4)
	var replayed atomic.Int64
	r := newRig(t, c, func(o *Options) {
		o.AwaitRecovery = true
		acked := o.Acked
		o.Acked = func(acks []Ack) {
			for _, a := range acks {
				if a.Replay {
					replayed.Add(int64(a.N))
				}
			}
			acked(acks)
		}
	})
	r.timing.protect.Total, r.timing.protectNew = time.Hour, time.Hour
	r.start(t)
	offsets := map[Partition]int64{{Topic: "t", Number: 0}: 0, {Topic: "t", Number: 1}: 0}
	must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "walpost-test", Offsets: offsets}))
	r.sendAll(t, 6)
	r.until(t, "everything acked", func() bool { return r.ackedTotal() == 6 })
	if got := replayed.Load(); got != 4 {
		t.Errorf("%d of 6 records have Replay, want 4", got)
	}
}

func TestWayIsAHint(t *testing.T) {
	t.Parallel()
	if got := failure("t", 0, client.Verdict{Hint: problem.Do("retry")}, "").Way; got != "retry" {
		t.Errorf("Way %q", got)
	}
	if got := (&DeliveryError{Way: "retry"}).Hint(); got != "retry" {
		t.Errorf("hint %q", got)
	}
}
