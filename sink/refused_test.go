package sink

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/walpost/walpost/internal/testkit/must"
)

// Many records are refused in one answer. That looks like a fault of the configuration until
// something is delivered, and not until the next try of a poison record.
func TestManyRefusedAtOnce(t *testing.T) { virtual(t, testManyRefusedAtOnce) }
func testManyRefusedAtOnce(t *testing.T) {
	const refused, inARow = 12, 10
	c := newCluster(t, kfake.NumBrokers(1))
	must.OK(t, c.CreateTopic("t", refused+1, map[string]string{"max.message.bytes": "10000"}))
	r := newRig(t, c, nil)
	r.timing.Poison = time.Hour
	var kept atomic.Int64
	r.quarantine.begin(Quarantine{InARow: inARow, Keep: func(_ context.Context, list []Quarantined) error {
		kept.Add(int64(len(list)))
		return nil
	}})
	for i := range refused {
		must.OK(t, r.trySend(r.ctx, "t", int32(i), fmt.Sprint(i), strings.Repeat("x", 20_000)))
	}
	r.start(t)
	r.until(t, "as many as may be", func() bool { return kept.Load() == inARow-1 })
	r.until(t, "the others are held", func() bool { return len(r.Status().Holds) == refused-inARow+1 })
	r.send(t, "t", refused, "good")
	r.until(t, "the others, too", func() bool { return kept.Load() == refused })
}

// TestUnaskedRefused: records that the configuration does not ask for are refused, from many transactions. That holds neither
// their partitions nor later records of their keys.
func TestUnaskedRefused(t *testing.T) { virtual(t, testUnaskedRefused) }
func testUnaskedRefused(t *testing.T) {
	const refused, inARow = 12, 3
	c := newCluster(t, kfake.NumBrokers(1))
	must.OK(t, c.CreateTopic("t", 1, map[string]string{"max.message.bytes": "10000"}))
	r := newRig(t, c, nil)
	r.timing.Poison = time.Hour
	var kept atomic.Int64
	r.quarantine.begin(Quarantine{InARow: inARow, Keep: func(_ context.Context, list []Quarantined) error {
		kept.Add(int64(len(list)))
		return nil
	}})
	for i := range refused {
		r.submit(t, &Record{
			Topic: "t", Partition: ByKey, Key: fmt.Append(nil, i), Value: []byte(strings.Repeat("x", 20_000)), Time: time.Now(),
			Tag: Tag{Tx: uint32(i), Commit: uint64(i), Source: Unasked},
		})
	}
	r.start(t)
	for i := range refused {
		r.send(t, "t", ByKey, fmt.Sprint(i))
	}
	r.until(t, "everything acked", func() bool { return r.ackedTotal() == r.sent })
	if n := kept.Load(); n != refused {
		t.Errorf("%d records are set aside, want the %d that are refused", n, refused)
	}
}
