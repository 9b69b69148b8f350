package sink

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestI11ReusedID checks when a record with an event's content counts as its copy.
func TestI11ReusedID(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		reuse    Reuse
		recovery Recovery
		later    time.Duration // the event's row is that much newer than the record
		records  int
	}{
		"a unique id":                      {reuse: Reuse{0: UniqueIDs}, later: time.Second, records: 1},
		"a reused id":                      {reuse: Reuse{0: ReusedIDs}, records: 2},
		"an unknown table":                 {reuse: Reuse{1: UniqueIDs}, records: 2},
		"a reused id at exact offsets":     {reuse: Reuse{0: ReusedIDs}, recovery: Recovery{Exact: true}, records: 1},
		"a distinct id":                    {reuse: Reuse{0: DistinctIDs}, records: 1},
		"a record older than its commit":   {reuse: Reuse{0: DistinctIDs}, later: time.Second, records: 2},
		"a record older than its row":      {reuse: Reuse{0: DistinctIDs}, recovery: Recovery{Rows: true}, later: time.Second, records: 2},
		"a record older than an estimate":  {reuse: Reuse{0: DistinctIDs}, recovery: Recovery{EstimatedCommits: true}, later: time.Second, records: 1},
		"a slot that is ahead":             {reuse: Reuse{0: ReusedIDs}, recovery: Recovery{Exact: true, SlotAhead: true}, records: 1},
		"an older record behind that slot": {reuse: Reuse{0: ReusedIDs}, recovery: Recovery{Exact: true, SlotAhead: true}, later: time.Second, records: 2},
		"an older record at exact offsets": {reuse: Reuse{0: DistinctIDs}, recovery: Recovery{Exact: true}, later: time.Second, records: 1},
	} {
		runVirtual(t, name, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			committed := time.Now()
			first := event("1", "a", "v", 1)
			first.Time = committed
			test.recovery.Producers = []Producer{ran(t, c, first)}

			r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
			test.recovery.TransactionalID = "walpost-test"
			test.recovery.Offsets = map[Partition]int64{{Topic: "t"}: 0}
			must.OK(t, r.Recover(r.ctx, test.recovery))
			r.ExpectReuse(test.reuse)
			second := event("1", "a", "v", 2)
			second.Time = committed.Add(test.later)
			second.Committed = second.Time
			r.submit(t, second)
			r.until(t, "acked", func() bool { return r.ackedTotal() == 1 })
			if got := len(readTopic(t, c, "t")[0]); got != test.records {
				t.Errorf("%d records, want %d", got, test.records)
			}
		})
	}
}
