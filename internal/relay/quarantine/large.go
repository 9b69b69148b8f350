package quarantine

import (
	"context"
	"errors"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/sink"
)

// HasRoom reports whether size more bytes fit. It asks the store when in doubt, because recent entries may take
// less space than was counted.
func (q *Keeper) HasRoom(ctx context.Context, size int64) (bool, error) {
	q.mu.Lock()
	fits, doubtful := q.summary.Bytes+q.bytes+size <= q.opt.MaxBytes, q.bytes > 0
	q.mu.Unlock()
	if fits || !doubtful {
		return fits, nil
	}
	var now *checkpoint.QuarantineSummary
	err := callStore(ctx, func(call context.Context) (err error) {
		now, err = q.opt.Store.Quarantine(call)
		return err
	})
	if err != nil {
		return false, err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.summary.Bytes, q.bytes = now.Bytes, 0
	return now.Bytes+size <= q.opt.MaxBytes, nil
}

// AwaitRoom waits while size bytes do not fit and the sink is stalled by a full quarantine. The row that fills the
// quarantine does not wait here, so that the sink can stall on its event and report why.
func (q *Keeper) AwaitRoom(ctx context.Context, size int64) error {
	for q.full.Load() {
		if room, err := q.HasRoom(ctx, size); err != nil || room {
			return err
		}
		if err := retry.Wait(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// KeepPart stores one piece of a large row.
func (q *Keeper) KeepPart(ctx context.Context, at checkpoint.Position, number int, data []byte) error {
	err := callStore(ctx, func(call context.Context) error { return q.opt.Store.KeepPart(call, at, number, data) })
	if errors.Is(err, checkpoint.ErrTakenOver) {
		q.term.Stop(err)
	}
	if err == nil {
		q.mu.Lock()
		q.bytes += int64(len(data))
		q.mu.Unlock()
	}
	return err
}

// tooLarge reports whether a row is in quarantine for its size. Such a row is read only at an operator's request:
// if it exhausts the relay's memory, an automatic retry would kill every next relay too.
func tooLarge(was *checkpoint.Quarantined) bool { return was.Row && was.Reason == sink.RowTooLarge }

var errUnasked = errors.New("an oversized row is retried only at an operator's request")

// endedWith returns a large event as it waits for an operator again, after a relay exited while publishing it.
func endedWith(was *checkpoint.Quarantined) checkpoint.Quarantined {
	kept := *was
	kept.Detail, kept.RetryAt = stored.AfterCrash(was.Detail), time.Time{}
	return kept
}
