package backfill

import (
	"context"
	"slices"
	"time"

	"github.com/walpost/walpost/checkpoint"
)

// recheckInterval is how often a Recheck reads the statistics while a gap waits for a transaction.
const recheckInterval = 3 * time.Second

// Recheck finishes the proofs that wait for the end of a transaction. The rows are published and the tables judged,
// so it reads only the statistics, and the stream goes on. The zero value is ready for use by one goroutine.
type Recheck struct {
	readAt time.Time
	waits  map[int64]transactionWait // by gap
}

// transactionWait is one gap's wait for the transactions that were open at the first reading after its backfill.
type transactionWait struct {
	backfill time.Time // identifies that backfill
	busy     []string
	busyAt   time.Time // the first reading, or the last one that found any of them open
}

// Poll is called regularly, and returns the new verdicts. published are the OIDs of the outbox tables.
func (r *Recheck) Poll(ctx context.Context, opt Options, open []checkpoint.Gap, published []uint32, declared bool) (verdicts []Verdict, err error) {
	gaps := slices.DeleteFunc(slices.Clone(open), func(g checkpoint.Gap) bool {
		return !g.Unproven() || g.Backfill.Outcome != checkpoint.AwaitsTransaction
	})
	if len(gaps) == 0 || opt.Now().Sub(r.readAt) < recheckInterval {
		return nil, nil
	}
	r.readAt = opt.Now()
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	now, err := opt.Store.Deleted(ctx, append(oidsOfGaps(gaps...), published...))
	if err != nil {
		return nil, err
	}
	waits := make(map[int64]transactionWait)
	for _, gap := range gaps {
		wait := r.waits[gap.ID]
		if !wait.backfill.Equal(gap.Backfill.At) {
			wait = transactionWait{backfill: gap.Backfill.At, busy: now.Busy, busyAt: r.readAt}
		}
		if now.StillBusy(wait.busy) != "" {
			wait.busyAt = r.readAt
		}
		waits[gap.ID] = wait
		if now.Lately || !now.All && r.readAt.Sub(wait.busyAt) < recheckInterval+checkpoint.CountedWithin {
			continue
		}
		plan := Plan{Gaps: []checkpoint.Gap{gap}}
		v := Evidence{Counter: count{Deletions: now}.counterOf(plan), WasPublished: plan.WasPublished(), Declared: declared}.Judge()
		v.Gaps = plan.Gaps
		v.Summary = gap.Backfill
		verdicts = append(verdicts, v)
	}
	r.waits = waits
	return verdicts, nil
}
