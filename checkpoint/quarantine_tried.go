package checkpoint

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
)

// An event that the relay is trying may yet come into Kafka. So no command changes it until the try has ended.

// IsBeingTried says whether a relay is publishing an event, or was when it ended.
func IsBeingTried(ctx context.Context, db Executor, slot string, q *Quarantined) (is bool, err error) {
	rows, err := db.Query(ctx, `select exists (select from walpost.checkpoint where slot = $1 and $2::bigint = any (releasing))`, slot, q.ID)
	if err != nil {
		return false, noStore(err)
	}
	is, err = pgx.CollectExactlyOneRow(rows, pgx.RowTo[bool])
	return is, noStore(err)
}

// CountBeingTried counts the selected events of which IsBeingTried is true.
func CountBeingTried(ctx context.Context, db Executor, slot string, s Selection) (n int64, err error) {
	rows, err := db.Query(ctx, `select count(*) from walpost.quarantine where `+selected+` and `+releasing, s.args(slot)...)
	if err != nil {
		return 0, noStore(err)
	}
	n, err = pgx.CollectExactlyOneRow(rows, pgx.RowTo[int64])
	return n, noStore(err)
}

// BetweenTries calls change when the relay has ended its try of the selected events, or after wait. The relay begins
// no other try meanwhile: one can follow the other at once. left is how many are being tried still.
func BetweenTries(ctx context.Context, db Beginner, slot string, s Selection, wait time.Duration, change func(Beginner) error) (left int64, err error) {
	err = locked(ctx, db, slot, func(tx pgx.Tx) (err error) {
		for deadline := time.Now().Add(wait); ; {
			if left, err = CountBeingTried(ctx, tx, slot, s); err != nil {
				return err
			}
			if left == 0 || !time.Now().Before(deadline) {
				return change(tx)
			}
			select {
			case <-time.After(200 * time.Millisecond):
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
	})
	return left, err
}
