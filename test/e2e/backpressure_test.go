package e2e

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tap"
)

// TestI5I7Backpressure holds up a transaction that is several times the size of the buffer, and then lets it flow.
// The relay must stop reading at its limit, and every status update on the way must be valid.
func TestI5I7Backpressure(t *testing.T) {
	t.Parallel()
	const rows, limit = 20_000, 1 << 20
	o := newOutbox(t, 0)
	var updates atomic.Int64
	wire, err := tap.Listen(fmt.Sprintf("%s:%d", o.db.Config().Host, o.db.Config().Port), func() *tap.Session {
		var flushed uint64
		return &tap.Session{Status: func(write, flush, apply uint64) {
			// A flush position of zero confirms nothing.
			if write == 0 || flush > write || apply != flush || flush != 0 && flush < flushed {
				t.Errorf("write %x, flush %x, apply %x after flush %x", write, flush, apply, flushed)
			}
			flushed = max(flushed, flush)
			updates.Add(1)
		}}
	})
	must.OK(t, err)
	t.Cleanup(wire.Close)

	r := o.viaHosts(wire.Addr().String()).start("--in-flight-bytes", "1MiB", "--quarantine=false", "--status-interval", "1s")
	o.insertMany("order", 1, rows, 7) // its topic does not exist yet
	r.await("a buffer that fills", func(s admin.Status) bool { return s.InFlight.Bytes > limit/2 })
	before := updates.Load()
	s := r.await("two more status updates", func(admin.Status) bool { return updates.Load() >= before+2 })
	if s.InFlight.Bytes > limit || s.Received >= rows/2 {
		t.Errorf("the relay has read %d of %d events and buffers %d bytes, with a limit of %d", s.Received, rows, s.InFlight.Bytes, limit)
	}

	o.createTopic("order")
	r.awaitPublished(rows)
	o.awaitConfirmed()
	if repeats := checkNumbers(t, o.read("order"), rows); repeats != 0 {
		t.Errorf("%d events are repeated", repeats)
	}
}
