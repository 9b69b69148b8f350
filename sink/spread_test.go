package sink

import (
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestSpreadIsEven(t *testing.T) {
	t.Parallel()
	var counts [12]int
	for id := range 12000 {
		counts[Resolve(Spread([]byte(strconv.Itoa(id))), nil, len(counts))]++
	}
	for partition, n := range counts {
		if n < 850 || n > 1150 {
			t.Errorf("partition %d has %d of 12000 records", partition, n)
		}
	}
}

// TestSpreadRecordsWaitForNoKey: a relay that starts with a keyless event in quarantine holds no spread record behind it.
func TestSpreadRecordsWaitForNoKey(t *testing.T) { virtual(t, testSpreadRecordsWaitForNoKey) }
func testSpreadRecordsWaitForNoKey(t *testing.T) {
	var q kept
	r := newRig(t, newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(3, "t")), func(o *Options) { o.AwaitRecovery = true }).start(t)
	must.OK(t, r.Recover(r.ctx, Recovery{Quarantine: given(Quarantine{Keep: q.keep, TopicAfter: time.Hour, Groups: []Group{{Topic: "t"}}})}))
	r.ReplayOver(1)
	r.send(t, "t", Spread([]byte("1")), "")
	r.send(t, "t", ByKey, "")
	r.until(t, "everything acked", func() bool { return r.ackedTotal() == r.sent })
	if len(q.list) != 1 || q.list[0].Partition != ByKey {
		t.Errorf("quarantined: %+v", q.list)
	}
}
