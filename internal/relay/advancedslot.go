package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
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
//	events are missing, also at a second look     a gap, and it is over
//	the relay still catches up                    it is tried on, however long that takes
//	a partition cannot be read now                the same
//	another error, and the relay is not ready     the same
//	another error, missingTries times             a gap, and it is over
//	a missing right, missingTries times           a warning, and it is over
//	another relay has the slot meanwhile          that one compares, or this one when it has the slot again
//	this relay is stopped                         the next one compares
//
// The slot can be ahead of the checkpoint by 2 MB or idleSegments after a kill, by 64 kB after "walpost drain" without a relay, and by 64 MB
// after an older release. Events that Kafka has lost in that range look the same, so slot_moved can accompany kafka_lost.
// Without DESCRIBE_CONFIGS, events older than their topic's oldest record are not judged: retention may have deleted them.

// advanced is such a comparison. The checkpoint has it before it passes the gap: a relay that is stopped before the end
// of it leaves it to the next one. checkpointer.writeLock guards it.
type advanced struct {
	gap  *checkpoint.Gap // that there is if the slot was advanced; nil: nothing is to be compared
	kept bool            // the stored checkpoint has it
}

// is says that the comparison is the one of that gap: the slot was not moved since.
func (a *advanced) is(gap checkpoint.Gap) bool {
	return a.gap != nil && a.gap.To == gap.To && a.gap.NotedAt.Equal(gap.NotedAt)
}

// beganAdvanced says whether there is something to compare when a session begins at a position. It comes before the session can
// write the checkpoint.
func (r *Relay) beganAdvanced(session *resume, at pglogrepl.LSN) bool {
	if r.opt.CountMissing == nil {
		if session.answer.MaybeAdvanced && r.opt.Source.Messages {
			r.log.Warn("cannot determine whether the slot was advanced before this start: logical messages have no table to compare with Kafka",
				zap.Stringer("hint", advancedHint))
		}
		return false
	}
	r.checkpointer.writeLock.Lock()
	defer r.checkpointer.writeLock.Unlock()
	left, known := session.stored, &r.checkpointer.advanced
	if left != nil && session.fresh && !session.alone {
		*known = advanced{} // another relay may have compared since: the checkpoint says what is left to do
	}
	switch {
	case left == nil:
	case session.answer.MaybeAdvanced:
		// It has the offsets from before this start.
		gap := checkpoint.Gap{From: max(left.LSN, left.Began), Reason: checkpoint.SlotMoved, PublishedBefore: left.PublishedBefore, Offsets: left.Older, NotedAt: left.SavedAt}
		if left.Advanced != nil {
			gap = *left.Advanced
		}
		gap.To = at
		*known = advanced{gap: &gap}
	case left.Advanced != nil && known.gap == nil:
		*known = advanced{gap: left.Advanced, kept: true}
	}
	return known.gap != nil
}

// keepAdvanced writes it. The caller holds writeLock.
func (c *checkpointer) keepAdvanced(ctx context.Context) error {
	if c.advanced.gap == nil || c.advanced.kept {
		return nil
	}
	err := callStore(ctx, func(call context.Context) error { return c.opt.Store.NoteAdvanced(call, c.advanced.gap) })
	switch {
	case errors.Is(err, checkpoint.ErrNoStore):
		c.log.Warn("cannot record the pending slot check: if this relay stops in the next few minutes, its successor will not detect an advanced slot", zap.Error(err),
			zap.Stringer("hint", health.RemedyOf(err)))
	case errors.Is(err, checkpoint.ErrTakenOver), errors.Is(err, checkpoint.ErrGone):
		return nil // the checkpoint is not written either, and that says so
	case err != nil:
		return err
	}
	c.advanced.kept = true
	return nil
}

// advancedKept says that nothing is left for keepAdvanced.
func (c *checkpointer) advancedKept(ctx context.Context) bool {
	if c.writeLock.LockContext(ctx) != nil {
		return false
	}
	defer c.writeLock.Unlock()
	return c.advanced.gap == nil || c.advanced.kept
}

// endAdvanced is called when it is known what is missing, and the gap is noted if there is one.
func (c *checkpointer) endAdvanced(ctx context.Context, gap checkpoint.Gap) {
	if c.writeLock.LockContext(ctx) != nil {
		return
	}
	defer c.writeLock.Unlock()
	if !c.advanced.is(gap) || c.gaps.Unwritten() {
		return // a later session has more to compare; or the next relay has to find the gap again
	}
	c.advanced = advanced{}
	if c.disabled() {
		return
	}
	if err := callStore(ctx, func(call context.Context) error { return c.opt.Store.NoteAdvanced(call, nil) }); err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		c.log.Debug("the comparison with Kafka will be repeated after the next reconnect", zap.Error(err))
	}
}

// missingTries is how often the comparison is tried: for about ten minutes in which the relay is ready. While it is
// not, as without Kafka, its readiness tells so, and the comparison may succeed later.
const missingTries = 15

func (r *Relay) checkAdvancedSlots(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.maybeAdvanced:
		}
		r.checkpointer.writeLock.Lock()
		gap := r.checkpointer.advanced.gap
		r.checkpointer.writeLock.Unlock()
		if gap != nil && r.checkAdvancedSlot(ctx, *gap, r.Snapshot) {
			r.checkpointer.endAdvanced(ctx, *gap)
		}
	}
}

// ErrNotConfirmed is the error of Options.CountMissing while the relay is still catching up.
var ErrNotConfirmed = errors.New("the slot has not yet confirmed the transactions committed before the comparison began")

// comesLater says that the comparison waits for the relay, or for a partition of Kafka.
func comesLater(err error) bool {
	_, stalled := errors.AsType[*client.StalledError](err)
	return stalled || errors.Is(err, ErrNotConfirmed)
}

// noRight says that this relay may not compare: it runs without, as without other rights that protect.
func noRight(err error) bool {
	return errors.Is(err, slot.ErrDenied) || pg.SQLState(err) == pgerrcode.InsufficientPrivilege || sink.IsDenied(err)
}

// checkAdvancedSlot is true when the comparison is over. It keeps the rows meanwhile: those that were
// passed over count as published, and may be old.
func (r *Relay) checkAdvancedSlot(ctx context.Context, gap checkpoint.Gap, now func() health.Snapshot) bool {
	if r.opt.KeepRows != nil {
		release, err := r.opt.KeepRows(ctx)
		if err != nil {
			r.log.Warn("a cleanup may delete rows before they are compared with Kafka", zap.Error(err))
		} else {
			defer release()
		}
	}
	var missing int64
	var err error
	backoff := retry.Backoff{Min: 3 * time.Second, Max: time.Minute}
	// A server went away, or an operator altered the table meanwhile. And what leaves the
	// quarantine at that moment is in neither place: so a loss has to be there twice.
	for try, found := 0, false; try < missingTries; {
		if now().State == health.WaitingForSlot {
			return false
		}
		missing, err = r.opt.CountMissing(ctx, gap.NotedAt, gap.PublishedBefore)
		if err == nil && (missing == 0 || found) {
			break
		}
		if found = err == nil; found || noRight(err) || now().Ready && !comesLater(err) {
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
		r.log.Warn("cannot determine whether the slot was advanced before this start", zap.Error(err),
			zap.Stringer("hint", problem.RemedyOr(err, problem.Do("%q compares the events with Kafka", walpost.Verify))))
	case err != nil || missing > 0:
		gap.Detail = fmt.Sprintf("%d events are not in Kafka, and do not come from the slot: an operator or a program has advanced it while no relay was running, it is newer than the data of a restored server, or Kafka has lost them", missing)
		if err != nil {
			gap.Detail = "the last relay was killed, or the server was started after it, and walpost could not determine whether the slot was advanced since: " + err.Error()
			r.log.Error("the events could not be compared with Kafka", zap.Error(err), zap.Stringer("hint", health.RemedyOf(err)))
		}
		r.gaps.Note(gap)
		for r.gaps.Unwritten() && !r.checkpointer.disabled() && retry.Wait(ctx, 100*time.Millisecond) == nil { // from then on the gap keeps the rows
		}
	case r.rowsAreDeleted(ctx):
		// No gap: an application that deletes its rows at once would get one with each kill.
		r.log.Warn("cannot determine whether the slot was advanced before this start: Kafka has all events that remain in the table, but the table's rows get deleted",
			zap.Stringer("hint", advancedHint))
	default:
		r.log.Info("verified that the slot was not advanced before this start", zap.Stringer("checkpoint_lsn", gap.From), zap.Stringer("slot_lsn", gap.To))
	}
	return true
}

// advancedHint is for a start at which the relay cannot compare the events.
var advancedHint = problem.Do("no action is needed unless pg_replication_slot_advance was called, or the server was restored with a newer slot, "+
	"since the last relay ran").
	Or("To advance a slot, use %q, which records the change", walpost.SlotAdvance)

// rowsAreDeleted says that the server has counted rows that walpost has not deleted itself.
func (r *Relay) rowsAreDeleted(ctx context.Context) bool {
	now := r.publication.current()
	if now == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	d, err := r.opt.Store.Deleted(ctx, now.OIDs())
	return err != nil || d.Rows > 0
}
