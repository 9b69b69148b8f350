package sink

import (
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestRunOfRefusals expects about one request for each refused record, and a few for all good ones after them.
func TestRunOfRefusals(t *testing.T) { virtual(t, testRunOfRefusals) }
func testRunOfRefusals(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	var requests atomic.Int32
	c.Fault(kfake.Fault{Keys: produceKey, Topic: "t", Err: kerr.InvalidRecord, Count: -1, When: func(req kmsg.Request) bool {
		requests.Add(1)
		return badIndex(req, 0) >= 0
	}})
	var q kept
	r := behindKey(t, c, &q)
	for i := range 1000 {
		tail := ""
		if i < 100 {
			tail = "bad"
		}
		must.OK(t, r.trySend(r.ctx, "t", 0, strconv.Itoa(i), tail))
	}
	r.until(t, "everything acked", func() bool { return r.ackedTotal() == r.sent })
	if n := requests.Load(); len(q.list) != 100 || n > 130 {
		t.Errorf("%d records quarantined with %d requests", len(q.list), n)
	}
}
