package audit

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgerrcode"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot"
)

// A relay that was killed can have confirmed more than its checkpoint says. A slot that an operator has
// advanced looks the same, and so does one that is newer than the data of a restored server. So the next relay compares the events that were committed since the
// checkpoint with Kafka. It waits until the stream has brought all that it will bring.
//
// What a comparison finds, and what follows:
//
//	nothing is missing                            it is over
//	the same, and the application deletes rows    a warning, and it is over
//	the same, after a failover                    a gap, and it is over
//	events are missing, also at a second look     a gap, and it is over
//	the relay still catches up                    it is tried on, however long that takes
//	a partition cannot be read now                the same
//	another error, and the relay is not ready     the same
//	another error, missingTries times             a gap, and it is over
//	a missing right, missingTries times           a warning, and it is over
//	another relay has the slot meanwhile          that one compares, or this one when it has the slot again
//	this relay is stopped                         the next one compares
//
// The slot can be ahead of the checkpoint by 2 MB or three WAL segments after a kill, by 64 kB after "walpost drain" without a relay, and by 64 MB
// if its saved_at is null. Events that Kafka has lost in that range look the same, so slot_moved can accompany kafka_lost.
// Without DESCRIBE_CONFIGS, events older than their topic's oldest record are not judged: retention may have deleted them.

// AdvancedSlot is that comparison.
type AdvancedSlot struct {
	Store DeletionStore
	Gaps  *continuity.Book
	Log   *zap.Logger

	// CountMissing and KeepRows are those of relay.Options. KeepRows may be nil.
	CountMissing func(ctx context.Context, since time.Time, before string) (missing int64, err error)
	KeepRows     func(context.Context) (release func(), err error)

	Relay         func() health.Snapshot
	Published     func() *slot.Published // nil before the first session
	CheckpointOff func() bool
}

// missingTries is how often the comparison is tried: for about ten minutes in which the relay is ready. While it is
// not, as without Kafka, its readiness tells so, and the comparison may succeed later.
const missingTries = 15

// ErrNotConfirmed is the error of CountMissing while the relay is still catching up.
var ErrNotConfirmed = errors.New("the slot has not yet confirmed the transactions committed before the comparison began")

// comesLater says that the comparison waits for the relay, or for a partition of Kafka.
func comesLater(err error) bool {
	_, stalled := errors.AsType[*client.StalledError](err)
	return stalled || errors.Is(err, ErrNotConfirmed)
}

// noRight says that this relay may not compare: it runs without, as without other rights that protect.
func noRight(err error) bool {
	return errors.Is(err, slot.ErrDenied) || pg.SQLState(err) == pgerrcode.InsufficientPrivilege || client.IsDenied(err)
}

// Compare reports whether the comparison is over. It notes the gap if events are missing. It keeps the rows meanwhile: those that were
// passed over count as published, and may be old.
func (a *AdvancedSlot) Compare(ctx context.Context, gap checkpoint.Gap) bool {
	if a.KeepRows != nil {
		release, err := a.KeepRows(ctx)
		if err != nil {
			a.Log.Warn("a cleanup may delete rows before they are compared with Kafka", zap.Error(err))
		} else {
			defer release()
		}
	}
	var missing int64
	var err error
	logged := false
	backoff := retry.Backoff{Min: 3 * time.Second, Max: time.Minute}
	// A server went away, or an operator altered the table meanwhile. And what leaves the
	// quarantine at that moment is in neither place: so a loss has to be there twice.
	for try, found := 0, false; try < missingTries; {
		if a.Relay().State == health.WaitingForSlot {
			return false
		}
		missing, err = a.CountMissing(ctx, gap.NotedAt, gap.PublishedBefore)
		if err == nil && (missing == 0 || found) {
			break
		}
		if err != nil && !logged && !comesLater(err) && ctx.Err() == nil {
			a.Log.Warn("cannot yet compare the events with Kafka after this start; retrying", zap.Error(err), zap.Stringer("hint", health.RemedyOf(err)))
			logged = true
		}
		if found = err == nil; found || noRight(err) || a.Relay().Ready && !comesLater(err) {
			try++
		}
		if try < missingTries && retry.Wait(ctx, backoff.Next()) != nil {
			return false
		}
	}
	switch {
	case ctx.Err() != nil:
		return false
	case err != nil && noRight(err):
		a.Log.Warn("cannot determine whether the slot was advanced before this start", zap.Error(err),
			zap.Stringer("hint", problem.RemedyOr(err, problem.Do("%q compares the events with Kafka", walpost.Verify))))
	case err != nil || missing > 0:
		gap.Detail = fmt.Sprintf("%d events are not in Kafka, and do not come from the slot: an operator or a program has advanced it while no relay was running, it is newer than the data of a restored server, or Kafka has lost them", missing)
		if err != nil {
			gap.Detail = "the last relay was killed, or the server was started after it, and walpost could not determine whether the slot was advanced since: " + err.Error()
			a.Log.Error("the events could not be compared with Kafka", zap.Error(err), zap.Stringer("hint", health.RemedyOf(err)))
		}
		a.noteGap(ctx, gap)
	case !a.rowsAreDeleted(ctx):
		a.Log.Info("verified that the slot was not advanced before this start", zap.Stringer("checkpoint_lsn", gap.From), zap.Stringer("slot_lsn", gap.To))
	case gap.Promoted:
		gap.Detail = "after a failover, the slot may have passed quarantined events whose entries the standby had not received; " +
			"Kafka has all events that remain in the table, but the table's rows get deleted"
		a.noteGap(ctx, gap)
	default:
		// No gap: an application that deletes its rows at once would get one with each kill.
		a.Log.Warn("cannot determine whether the slot was advanced before this start: Kafka has all events that remain in the table, but the table's rows get deleted",
			zap.Stringer("hint", AdvancedHint))
	}
	return true
}

// noteGap records a gap and waits until it is stored. From then on the gap keeps the rows.
func (a *AdvancedSlot) noteGap(ctx context.Context, gap checkpoint.Gap) {
	a.Gaps.Note(gap)
	for a.Gaps.Unwritten() && !a.CheckpointOff() && retry.Wait(ctx, 100*time.Millisecond) == nil {
	}
}

// AdvancedHint is for a start at which the relay cannot compare the events.
var AdvancedHint = problem.Do("no action is needed unless pg_replication_slot_advance was called, or the server was restored with a newer slot, "+
	"since the last relay ran").
	Or("To advance a slot, use %q, which records the change", walpost.SlotAdvance)

// rowsAreDeleted says that the server has counted rows that walpost has not deleted itself.
func (a *AdvancedSlot) rowsAreDeleted(ctx context.Context) bool {
	now := a.Published()
	if now == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, continuity.StoreTimeout)
	defer cancel()
	d, err := a.Store.Deleted(ctx, now.OIDs())
	return err != nil || d.Rows > 0 || d.ByOthers
}
