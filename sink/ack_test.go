package sink

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestAckMarksWhatWasInKafka(t *testing.T) {
	t.Parallel()
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t"))
	predecessor(t, c, 4)
	var found atomic.Int64
	r := newRig(t, c, func(o *Options) {
		o.AwaitRecovery = true
		acked := o.Acked
		o.Acked = func(acks []Ack) {
			for _, a := range acks {
				if a.AlreadyInKafka {
					found.Add(int64(a.N))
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
	if got := found.Load(); got != 4 {
		t.Errorf("%d of 6 records have AlreadyInKafka, want 4", got)
	}
}
