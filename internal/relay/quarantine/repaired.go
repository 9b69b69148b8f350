package quarantine

import (
	"context"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/sink"
)

// A row that was written while its table was unfit yields no record in the stream, but does when a backfill reads it
// from the repaired table. The two have different digests, so the row is compared by the record that a retry would send.

// repairedBudget bounds the time that one term spends on such comparisons, because all events wait meanwhile (I10).
const repairedBudget = 10 * time.Second

// ExpectTableRows turns these comparisons on until the stream's next replay is over. It is called before Begin.
func (q *Keeper) ExpectTableRows() { q.tableRead.Store(true) }

// comparesRepaired reports whether a backfill may have read rejected rows, and time is left to compare them.
func (q *Keeper) comparesRepaired() bool {
	return q.tableRead.Load() && q.opt.Remake != nil && q.repairedTook < repairedBudget
}

// chargeRepaired counts the time since began against repairedBudget.
func (q *Keeper) chargeRepaired(began time.Time) {
	if q.repairedTook += q.now().Sub(began); q.repairedTook >= repairedBudget {
		q.log.Warn("too many quarantined rows to compare with the backfill; events may repeat when they are retried", zap.Duration("after", repairedBudget))
	}
}

// remakeRow returns the record that a rejected row yields at present, or nil. A retry reports why there is none.
func (q *Keeper) remakeRow(ctx context.Context, was *checkpoint.Quarantined) *sink.Record {
	if was == nil || !was.Row || tooLarge(was) {
		return nil
	}
	if r, needed, err := q.opt.Remake(ctx, was); err == nil && needed {
		return r
	}
	return nil
}

// repairedDigests returns, by entry id, the digests of the records that quarantined rows yield at present.
func (q *Keeper) repairedDigests(ctx context.Context, open []checkpoint.Unpublished) (map[int64][16]byte, error) {
	digests := make(map[int64][16]byte)
	for _, o := range open {
		if !o.Remade || !q.comparesRepaired() {
			continue
		}
		began := q.now()
		err := callStore(ctx, func(ctx context.Context) error {
			was, err := q.opt.Store.Waiting(ctx, o.ID)
			if r := q.remakeRow(ctx, was); r != nil {
				digests[o.ID] = sink.Digest(r)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		q.chargeRepaired(began)
	}
	return digests, nil
}

// TakeBackfilled replaces a streamed row of an unfit table by its record, if a backfill has already published or
// quarantined that record. It reports whether it did.
func (q *Keeper) TakeBackfilled(ctx context.Context, row *sink.Record, cause error) bool {
	if !q.comparesRepaired() || reasonOf(cause) != stored.TableUnfit {
		return false
	}
	defer q.chargeRepaired(q.now())
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	r := q.remakeRow(ctx, &checkpoint.Quarantined{
		Row: true, Reason: stored.TableUnfit, Value: row.Value, Commit: pglogrepl.LSN(row.Tag.Commit), Ordinal: row.Tag.Ordinal,
	})
	if r == nil {
		return false
	}
	sum := sink.Digest(r)
	q.mu.Lock()
	_, quarantined := q.thereAtStart[sum]
	q.mu.Unlock()
	if !quarantined && !q.sink.HasDigest(sum) {
		return false
	}
	r.Tag, r.Committed = row.Tag, row.Committed
	*row = *r
	return true
}
