package sink

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestUnmatched: of what is in Kafka, the events are named that do not come again. Those
// that come again and are sent once more are none, nor are copies, or a stranger's.
func TestUnmatched(t *testing.T) {
	t.Parallel()
	for name, limit := range map[string]int{"remembered": 0, "too many keys": 4} {
		runVirtual(t, name, func(t *testing.T) {
			c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			there := []*Record{
				event("1", "a", "v", 1), event("2", "b", "v", 1), event("2", "b", "v", 1), event("3", "c", "v", 1),
				event("4", "a", "v", 2), event("5", "e", "v", 2), event("6", "b", "v", 2),
			}
			ours := ran(t, c, there...)
			ran(t, c, event("7", "a", "stranger", 1))
			r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true }).start(t)
			var newest time.Time
			must.OK(t, r.Recover(r.ctx, Recovery{
				TransactionalID: "walpost-test", Producers: []Producer{ours}, Offsets: map[Partition]int64{{Topic: "t"}: 0}, MaxIDs: max(limit*4, 0),
				Compare: func(_ context.Context, _, at time.Time) bool { newest = at; return true },
			}))
			if !newest.Equal(there[0].Time) {
				t.Errorf("the newest record is of %s", newest)
			}
			look := func() (ready bool, ids []string) {
				ready, err := r.Unmatched(r.ctx, func(list []dedup.OwnEvent) error {
					for _, u := range list {
						if string(u.Key) != map[int64]string{5: "e", 6: "b"}[u.Offset] {
							t.Errorf("%s is the key of offset %d", u.Key, u.Offset)
						}
						ids = append(ids, string(u.Headers[0].Value))
					}
					return nil
				})
				must.OK(t, err)
				return ready, ids
			}
			if ready, _ := look(); ready {
				t.Error("ready before everything has come")
			}
			// New keys, of which the sink may forget some; "a" has one that is new, and then
			// an old one is sent once more.
			for i, key := range []string{"x", "y", "z", "u", "w"} {
				r.submit(t, event("n"+key, key, "new", 10+i))
			}
			r.submit(t, event("8", "a", "new", 20), there[0], there[1], there[3], there[4])
			r.until(t, "everything acked", func() bool { return r.ackedTotal() == r.sent })
			r.ReplayOver(30)
			ready, ids := look()
			if want := []string{"5", "6"}; !ready || !slices.Equal(ids, want) {
				t.Errorf("ready %t, unmatched %q, want %q", ready, ids, want)
			}
			if grown := r.Progress(40).Grown; len(grown) != 0 {
				t.Errorf("a successor would not find them: %v", grown)
			}
			r.Compared()
			if grown := r.Progress(40).Grown; len(grown) != 1 {
				t.Errorf("progress %v, want that of the partition", grown)
			}
		})
	}
}
