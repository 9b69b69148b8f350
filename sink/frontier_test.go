package sink

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestProgressInABacklog submits the events from first to 30 without ReplayOver. Each is a transaction with a key of its
// own, and a predecessor's buffer holds two of them.
func TestProgressInABacklog(t *testing.T) {
	t.Parallel()
	const last, never = 30, 0
	numbered := func(n int) *Record { return event(strconv.Itoa(n), strconv.Itoa(n), strings.Repeat("v", 1000), n) }
	for name, test := range map[string]struct {
		inKafka []int
		first   int
		change  func(*Recovery)
		want    int // the transaction that must be settled before the offset moves
	}{
		"all records come again":         {[]int{1, 2, 3}, 1, nil, 4},
		"the slot has passed some":       {[]int{1, 2, 3}, 3, nil, 9},
		"the slot has passed all":        {[]int{1, 2, 3}, 4, nil, 9},
		"out of commit order, with gaps": {[]int{1, 12, 8, 4}, 2, nil, 18},
		"a backfill wrote ahead":         {[]int{1, 20}, 1, func(r *Recovery) { r.InFlightBytes = 0 }, 21},
		"unknown buffer":                 {[]int{1, 2}, 2, func(r *Recovery) { r.InFlightBytes = 0 }, never},
		"unknown producers":              {[]int{1, 2}, 2, func(r *Recovery) { r.Producers = nil }, never},
		"incomplete scan":                {[]int{1, 2, 3}, 1, func(r *Recovery) { r.MaxIDs = 2 }, never},
		"the matcher gives up":           {[]int{1, 2}, 2, func(r *Recovery) { r.MaxIDs = 8 }, never},
		"rows of a table":                {[]int{1, 2}, 1, func(r *Recovery) { r.Rows = true }, never},
		"comparison": {[]int{1, 2}, 1, func(r *Recovery) {
			r.Compare = func(context.Context, time.Time, time.Time) bool { return true }
		}, never},
	} {
		runVirtual(t, name, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			var written []*Record
			for _, n := range test.inKafka {
				written = append(written, numbered(n))
			}
			plan := Recovery{
				TransactionalID: "walpost-test", Producers: []Producer{ran(t, c, written...)}, InFlightBytes: 2300,
				Offsets:  map[Partition]int64{{Topic: "t"}: 0},
				Register: func(context.Context, map[Partition]int64) error { return nil },
			}
			if test.change != nil {
				test.change(&plan)
			}
			r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
			must.OK(t, r.Recover(r.ctx, plan))
			for n := test.first; n <= last; n++ {
				r.submit(t, numbered(n))
				r.until(t, "the record", func() bool { return r.ackedTotal() == n-test.first+1 })
			}
			got := never
			for n := 1; n <= last && got == never; n++ {
				if len(r.Progress(uint64(n+1)).Grown) > 0 {
					got = n
				}
			}
			if got != test.want {
				t.Errorf("the offset moved after transaction %d, want %d", got, test.want)
			}
		})
	}
}
