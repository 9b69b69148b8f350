package relay

import (
	"context"
	"testing"

	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/internal/testkit/allocs"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// ackingSink prepares the acknowledgement of the last record, and keeps nothing.
type ackingSink struct {
	sink.Sink
	acks []sink.Ack
}

func (s *ackingSink) Submit(_ context.Context, rec *sink.Record) error {
	s.acks[0] = sink.Ack{Tx: rec.Tag.Tx, N: 1, Topic: "t"}
	return nil
}

// loop passes one event after the other from the stream to the sink, and its ack back, in
// transactions of 100. The quarantine is empty, or off.
func loop(t testing.TB, withQuarantine bool) (next func()) {
	b := setup(t)
	r, ctx := b.relay.current(), context.Background()
	if withQuarantine {
		b.beginQuarantine(quarantine.Options{Store: tenRefused{}}, nothingDelivered{})
	}
	acks := make([]sink.Ack, 1)
	r.pump.sink = &ackingSink{acks: acks}
	r.pump.beginSession(slot.History{}, &catalog.Published{}, false)
	take := func(data []byte) {
		c, err := r.pump.decoder.Decode(0, data)
		if err == nil {
			err = r.pump.handleChange(ctx, ctx, c)
		}
		must.OK(t, err)
	}
	insert := insertMessage(row{"7b0f1f0e-3f0a-4a57-9df7-0d6f4b8f2f10", "a-1", `{"n": 1}`})
	end, n := r.tracker.Mark()+100, 0
	take(beginMessage(end))
	take(relationMessage())
	return func() {
		take(insert)
		r.acked(acks)
		if n++; n%100 == 0 {
			take(commitMessage(end, end+8))
			end += 100
			take(beginMessage(end))
		}
	}
}

// BenchmarkEvent is what an event costs the relay itself.
func BenchmarkEvent(b *testing.B) {
	for name, quarantine := range map[string]bool{"quarantine=off": false, "quarantine=empty": true} {
		b.Run(name, func(b *testing.B) {
			next := loop(b, quarantine)
			b.ReportAllocs()
			for b.Loop() {
				next()
			}
		})
	}
}

// An event allocates nothing in the relay, and a transaction little.
func TestEventAllocatesNothing(t *testing.T) {
	next := loop(t, true)
	next()
	if n := allocs.PerRun(10, func() {
		for range 1000 {
			next()
		}
	}); n > 100 { // ten transactions
		t.Errorf("%v allocations for 1000 events in 10 transactions", n)
	}
}
