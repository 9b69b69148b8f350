package outbox

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
)

// Each process starts at the same bookmark, and reads 3,000 duplicates before the event that panics.
func TestCrashGuardAfterManyDuplicates(t *testing.T) {
	inTier2(t)
	t.Parallel()
	const distance = 3 * watchLength
	b := setup(t)
	log := make([]Message, distance+1)
	for i := range log {
		log[i] = message("a", int64(i+1))
		log[i].Offset = int64(i)
	}
	handle := func(_ context.Context, _ pgx.Tx, m Message) error {
		if m.Offset == distance {
			panic("out of memory")
		}
		return nil
	}
	crashes := func() (crashed bool) {
		defer func() { crashed = recover() != nil }()
		c := b.consumer(ConsumerOptions{CrashGuard: true})
		for _, m := range log {
			if _, err := c.Process(b.ctx, m, handle); err != nil {
				t.Fatal(err)
			}
		}
		return false
	}
	for n := 1; crashes(); n++ {
		if n > 1+maxCrashes {
			t.Fatal("the event is not parked after one unrecorded and three recorded crashes")
		}
	}
	b.expect("crash 3000", `select string_agg(reason || ' ' || kafka_offset, ', ') from parked_events`)
}
