package audit

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgerrcode"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot/catalog"
)

// missingTries is how often the comparison is tried: for about ten minutes in which the relay is ready. While it is
// not, as without Kafka, its readiness tells so, and the comparison may succeed later.
const missingTries = 15

// ErrNotConfirmed is the error of CountMissing while the relay is still catching up.
var ErrNotConfirmed = errors.New("the slot has not yet confirmed the transactions committed before the comparison began")

// ErrNoIDs is the error of a count if the records cannot be matched with their rows.
var ErrNoIDs = errors.New("the records have no id header, which is needed to find events in Kafka")

// comesLater says that the comparison waits for the relay, or for a partition of Kafka.
func comesLater(err error) bool {
	_, stalled := errors.AsType[*client.StalledError](err)
	return stalled || errors.Is(err, ErrNotConfirmed)
}

// noRight says that this relay may not compare: it runs without, as without other rights that protect.
func noRight(err error) bool {
	return errors.Is(err, catalog.ErrDenied) || pg.SQLState(err) == pgerrcode.InsufficientPrivilege || client.IsDenied(err)
}

// comparison counts the rows that Kafka lacks, with retries.
type comparison struct {
	count       func(context.Context) (missing int64, err error)
	deniedTries int    // replaces missingTries if a privilege or an ACL is missing
	retrying    string // is logged at the first error
	relay       func() health.Snapshot
	log         *zap.Logger
}

// run returns the last result of count. over is false if ctx has ended, or another relay has the slot. Missing rows must
// be found twice, because an event that is leaving the quarantine is in neither place.
func (c comparison) run(ctx context.Context) (missing int64, over bool, err error) {
	logged := false
	backoff := retry.Backoff{Min: 3 * time.Second, Max: time.Minute}
	for try, found := 0, false; ; {
		if c.relay().State == health.WaitingForSlot {
			return 0, false, nil
		}
		missing, err = c.count(ctx)
		if err == nil && (missing == 0 || found) || errors.Is(err, ErrNoIDs) {
			break
		}
		if err != nil && !logged && !comesLater(err) && ctx.Err() == nil {
			c.log.Warn(c.retrying, zap.Error(err), zap.Stringer("hint", health.RemedyOf(err)))
			logged = true
		}
		if found = err == nil; found || noRight(err) || c.relay().Ready && !comesLater(err) {
			try++
		}
		if try >= missingTries || noRight(err) && try >= c.deniedTries || retry.Wait(ctx, backoff.Next()) != nil {
			break
		}
	}
	return missing, ctx.Err() == nil, err
}

// noteGap records a gap and waits until it is stored. From then on the gap keeps the rows.
func noteGap(ctx context.Context, gaps *continuity.Book, gap checkpoint.Gap, checkpointOff func() bool) {
	gaps.Note(gap)
	for gaps.Unwritten() && !checkpointOff() && retry.Wait(ctx, 100*time.Millisecond) == nil {
	}
}
