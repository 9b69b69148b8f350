package quarantine

import (
	"context"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
)

// A row that was written while its table was unfit yields no record in the stream, but does when a backfill reads it
// from the repaired table. The two have different digests, so the row is compared by the record that a retry would send.
// A quarantined record whose schema id can vary has the same problem, and is compared by its stable digest.

// repairedBudget bounds the time that one term spends on such comparisons, because all events wait meanwhile (I10).
const repairedBudget = 10 * time.Second

// ExpectTableRows turns these comparisons on until the stream's next replay is over. It is called before Begin.
func (x *Index) ExpectTableRows() { x.tableRead.Store(true) }

// comparesRepaired reports whether a backfill may have read rejected rows, and time is left to compare them.
func (x *Index) comparesRepaired() bool {
	return x.tableRead.Load() && x.opt.Remake != nil && x.repairedTook < repairedBudget
}

// chargeRepaired counts the time since began against repairedBudget.
func (x *Index) chargeRepaired(began time.Time) {
	x.repairedTook += x.now().Sub(began)
	if x.repairedTook >= repairedBudget {
		x.log.Warn("too many quarantined rows to compare with the backfill; events may repeat when they are retried", zap.Duration("after", repairedBudget))
	}
}

// remakeRow returns the record that a rejected row yields at present, or nil. A retry reports why there is none.
func (x *Index) remakeRow(ctx context.Context, entry *checkpoint.Quarantined) *sink.Record {
	if entry == nil || !entry.Row || tooLarge(entry) {
		return nil
	}
	if r, needed, err := x.opt.Remake(ctx, entry); err == nil && needed {
		return r
	}
	return nil
}

// repairedDigests returns, by entry id, the stable digests of the entries that a backfill can bring in another form.
func (x *Index) repairedDigests(ctx context.Context, open []checkpoint.Unpublished) (map[int64][16]byte, error) {
	digests := make(map[int64][16]byte)
	for _, o := range open {
		if !o.Remade && !x.idsVary() || !x.comparesRepaired() {
			continue
		}
		began := x.now()
		err := continuity.CallStore(ctx, func(ctx context.Context) error {
			entry, err := x.opt.Store.Waiting(ctx, o.ID)
			if r := x.remakeRow(ctx, entry); r != nil {
				digests[o.ID] = x.stableDigest(r)
			} else if entry != nil && !o.Remade && !entry.LacksValue() {
				digests[o.ID] = x.stableDigest(RecordOf(entry))
			}
			return err
		})
		if err != nil {
			return nil, err
		}
		x.chargeRepaired(began)
	}
	return digests, nil
}

// TakeBackfilled replaces a streamed row of an unfit table by its record, if a backfill has already published or
// quarantined that record. It reports whether it did.
func (x *Index) TakeBackfilled(ctx context.Context, row *sink.Record, cause error) bool {
	if !x.comparesRepaired() || reasonOf(cause) != stored.TableUnfit {
		return false
	}
	defer x.chargeRepaired(x.now())
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	r := x.remakeRow(ctx, &checkpoint.Quarantined{
		Row: true, Reason: stored.TableUnfit, Value: row.Value, Commit: pglogrepl.LSN(row.Tag.Commit), Ordinal: row.Tag.Ordinal,
	})
	if r == nil {
		return false
	}
	sum := x.stableDigest(r)
	_, quarantined := x.arrivals.snapshot().openAtStart[sum]
	if !quarantined && !x.sink.HasDigest(sum) {
		return false
	}
	r.Tag = row.Tag
	r.Committed = row.Committed
	*row = *r
	return true
}
