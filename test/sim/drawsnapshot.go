package sim

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// chunkRows is relay.Options.ChunkRows.
const chunkRows = 20

// drawSnapshot makes a plan whose initial snapshot is far larger than the deduplication scan's limit, and overlaps with
// a permanent slot. It is interrupted twice, and once more around its end, while newer events are committed.
func drawSnapshot(seed uint64) *plan {
	const older, newer = 500, 60
	r := rand.New(rand.NewPCG(seed, 0x736e70))
	p := &plan{
		Seed: seed, Brokers: 1 + r.IntN(2), Partitions: 1 + r.IntN(3), Topics: []string{"t0", "t1"},
		LimitBytes: 6 << 20, BatchBytes: 1_000_000, Quarantine: r.IntN(2) == 0, IndexLimit: 8 * chunkRows,
		SlotAt: time.Second, Snapshot: 3 * time.Second, Backlog: &backlog{Faults: map[int]step{}},
	}
	for n := 0; n < older+newer; {
		t := transaction{At: time.Duration(max(n-older, 0)) * 200 * time.Millisecond}
		for range 1 + r.IntN(4) {
			e := eventOf(r, p, n)
			e.Aggregate = fmt.Sprint("k", r.IntN(6))
			t.Events = append(t.Events, e)
			n++
		}
		p.Transactions = append(p.Transactions, t)
	}
	kinds := []string{"kill", "kill", "kill", "stop", "pg-crash", "freeze"}
	for _, events := range []int{170 + r.IntN(100), 300 + r.IntN(150), older + r.IntN(25)} {
		p.Backlog.Faults[events] = step{Kind: kinds[r.IntN(len(kinds))], N: 1, For: 5 * time.Second}
	}
	p.Backlog.Faults[100] = step{Kind: []string{"second", "second", "stall", "grow"}[r.IntN(4)], N: r.IntN(16), For: 10 * time.Second}
	return p
}
