package sink

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestI11ReusedID checks that an event is sent although Kafka has a record with its content and timestamp, unless its
// table's ids are unique.
func TestI11ReusedID(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		unique  map[uint32]bool
		records int
	}{
		"a unique id":      {map[uint32]bool{0: true}, 1},
		"a reused id":      {map[uint32]bool{0: false}, 2},
		"an unknown table": {map[uint32]bool{1: true}, 2},
	} {
		runVirtual(t, name, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			committed := time.Now()
			first := event("1", "a", "v", 1)
			first.Time = committed
			ran(t, c, first)

			r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
			must.OK(t, r.Recover(r.ctx, Recovery{TransactionalID: "walpost-test", Offsets: map[Partition]int64{{Topic: "t"}: 0}}))
			r.ExpectReuse(Reuse{Unique: test.unique})
			second := event("1", "a", "v", 2)
			second.Time = committed
			second.Committed = committed
			r.submit(t, second)
			r.until(t, "acked", func() bool { return r.ackedTotal() == 1 })
			if got := len(readTopic(t, c, "t")[0]); got != test.records {
				t.Errorf("%d records, want %d", got, test.records)
			}
		})
	}
}
