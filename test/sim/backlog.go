package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

const (
	// backlogAt is when a backlog is committed. No relay runs then.
	backlogAt = 5 * time.Second
	// backlogEvents is its size, and backlogIndex a limit of the deduplication scan that holds a few seconds of it.
	backlogEvents, backlogIndex = 2400, 700
	// backlogPace is the time that a relay takes for each event, so that it also saves while it skips scanned ones.
	backlogPace = 10 * time.Millisecond
)

// backlog is what happens while the relays catch up after an outage.
type backlog struct {
	// Faults are played when Kafka has that many events.
	Faults map[int]step
	// Overflows says that the scan may exceed its limit. Events may repeat then, but offsets must not pass them early.
	Overflows bool
}

// drawBacklog makes a plan with an outage, and then a backlog in which the relay is interrupted twice, each time after
// more events than the deduplication scan can hold.
func drawBacklog(seed uint64) *plan {
	r := rand.New(rand.NewPCG(seed, 0x626c67))
	p := &plan{
		Seed: seed, Brokers: 1 + r.IntN(2), Partitions: 1 + r.IntN(3), Topics: []string{"t0", "t1"},
		LimitBytes: 12 << 10, BatchBytes: 1_000_000, RoundTrip: 50 * time.Millisecond,
		Polls: seed%3 == 2, IndexLimit: backlogIndex,
		Steps: []step{{At: backlogAt - time.Second, For: 3 * time.Second, Kind: "outage", Flag: r.IntN(2) == 0}},
	}
	keys := []int{6, 1 << 30}[r.IntN(2)]
	for n := 0; n < backlogEvents; {
		t := transaction{At: min(time.Duration(n)*100*time.Millisecond, backlogAt)}
		for range 1 + r.IntN(8) {
			e := eventOf(r, p, n)
			e.Aggregate = fmt.Sprint("k", r.IntN(keys))
			e.Payload += 100
			if r.IntN(20) > 0 { // a blocked partition of the quiet topic takes long to fill the buffer
				e.Topic = "t0"
			}
			t.Events = append(t.Events, e)
			n++
		}
		p.Transactions = append(p.Transactions, t)
	}
	p.Backlog = &backlog{Faults: map[int]step{}}
	for _, events := range []int{900 + r.IntN(100), 1900 + r.IntN(100)} {
		kind := []string{"kill", "kill", "kill", "stop", "freeze"}[r.IntN(5)]
		p.Backlog.Faults[events] = step{Kind: kind, N: 1, For: 20 * time.Second}
		// Partitions get out of step or out of commit order, or a second replica stands by.
		kind = []string{"stall", "short", "short", "grow", "second"}[r.IntN(5)]
		p.Backlog.Faults[events-1-r.IntN(250)] = step{Kind: kind, N: r.IntN(16), For: 4 * time.Second}
	}
	if seed%4 == 3 {
		p.IndexLimit = 4 + r.IntN(150)
		p.Quarantine = r.IntN(2) == 0 // one release can exceed backlogIndex too
		p.Backlog.Overflows = true
	}
	return p
}

// pacedSink takes records at backlogPace.
type pacedSink struct{ limitedSink }

func (s pacedSink) Submit(ctx context.Context, r *sink.Record) error {
	time.Sleep(backlogPace)
	return s.limitedSink.Submit(ctx, r)
}

// playAfter plays a step as soon as Kafka has that many events.
func (w *world) playAfter(events int, s step) {
	for began := time.Now(); time.Since(began) < patience; time.Sleep(50 * time.Millisecond) {
		var delivered int
		w.cluster.with(func() { delivered = len(w.cluster.copies) })
		if delivered >= events {
			w.log("schedule", "after %d events: %v", delivered, s)
			w.play(s)
			return
		}
	}
}

// checkOffsets demands that the checkpoint's offsets have passed no event that comes again from its position. The
// server's mutex is held.
func (pg *postgres) checkOffsets() {
	w, saved := pg.world, pg.checkpoint
	check := func(id string, position pglogrepl.LSN) {
		if position < saved.LSN {
			return
		}
		for _, c := range w.cluster.copies[id] {
			if offset := saved.offsets[checkpoint.Partition{Topic: c.topic, Number: c.partition}].log; c.offset < offset {
				w.failEvent("offset", id, "the checkpoint at %v has offset %d of %s/%d, past %s of %v", saved.LSN, offset, c.topic, c.partition, id, position)
			}
		}
	}
	w.cluster.with(func() {
		if pg.cursor == nil {
			pg.events(func(t *committed, e *row) { check(e.ID, t.commit) })
			return
		}
		for _, r := range pg.cursor.rows {
			check(r.ID, r.position)
		}
	})
}
