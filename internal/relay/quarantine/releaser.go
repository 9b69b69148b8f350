package quarantine

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
)

const (
	// Interval is how often ReleaseDue is to be called.
	Interval = 500 * time.Millisecond
	// forgetInterval is how often events published long ago are deleted.
	forgetInterval = time.Hour
	// roundTime bounds a round, so that an operator's request does not wait for many keys that are still refused.
	roundTime = 5 * time.Second
	// sinkTimeout is how long a release waits for the sink to look up a topic, or to hand over a group's events.
	sinkTimeout = 5 * time.Second
	// releaseAtOnce is how many events are published before the store is updated.
	releaseAtOnce = 2000
)

// Releaser empties and unblocks the groups that are due. One goroutine uses it, except for Releases and Acked.
type Releaser struct {
	env
	term   Term
	sink   Sink
	polls  bool
	on     *atomic.Bool // see Writer.On
	census censusReader
	room   *capacity

	schedule  schedule
	publisher publisher
	pumpTurns uint64 // at the last call of pumpWaitsForRoom
}

// History is what the releasing goroutine remembers across rounds and terms. The zero value is ready to use.
type History struct {
	interrupted bool      // a release of the last round failed
	hasBacklog  bool      // more groups were due than the last round could take
	forgotAt    time.Time // when old published events were last deleted
}

// Releases reports whether tx is the release in flight. Its acknowledgements go to Acked.
func (r *Releaser) Releases(tx uint32) bool { return r.publisher.inFlight.Load().owns(tx) }

// Acked records that so many events of the release in flight are settled.
func (r *Releaser) Acked(events int) { r.publisher.inFlight.Load().settle(events) }

// ReleaseDue runs a round of releases, and further ones for as long as they shrink a backlog. Its only error is
// checkpoint.ErrTakenOver.
func (r *Releaser) ReleaseDue(delivery, intake context.Context, history *History) error {
	for {
		before := r.census.current().total().events
		err := r.releaseRound(delivery, intake, history)
		hasShrunk := r.census.current().total().events < before
		if err != nil || !history.hasBacklog || !hasShrunk || intake.Err() != nil || r.term.Ended() {
			return err
		}
	}
}

// releaseRound releases the groups that are due.
func (r *Releaser) releaseRound(delivery, intake context.Context, history *History) error {
	if r.publisher.lostRelease {
		if r.term.Proven() { // otherwise the session has already ended, and the relay waits for what it sent
			r.term.StartOver()
		}
		return nil
	}
	if !r.on.Load() {
		return nil
	}
	due, err := r.beginRound(delivery, history)
	if err != nil {
		r.log.Debug("cannot read the quarantine", zap.Error(err))
		return nil
	}
	var deadline time.Time // for keys, from their first batch on
	for _, groups := range batches(due) {
		switch {
		case groups[0].All:
		case deadline.IsZero():
			deadline = time.Now().Add(roundTime)
		case time.Now().After(deadline):
			continue
		}
		if err := r.releaseBatch(delivery, intake, groups, deadline); err != nil && intake.Err() == nil {
			if errors.Is(err, checkpoint.ErrTakenOver) {
				return err
			}
			history.interrupted = true // the server may have run a statement whose response was lost
			r.log.Warn("cannot release events from quarantine", zap.String("topic", groups[0].Topic), zap.Error(err))
		}
	}
	hadWork := len(due) > 0 || history.hasBacklog
	history.hasBacklog = len(due) >= checkpoint.DueAtOnce
	if hadWork && !history.hasBacklog { // a census reads every event, so during a backlog it keeps its own pace
		r.census.invalidate()
	}
	return nil
}

// beginRound does the periodic maintenance, and returns the groups that this round releases.
func (r *Releaser) beginRound(ctx context.Context, history *History) ([]checkpoint.Group, error) {
	if r.awaitsOlder(ctx) || r.awaitsReplay() {
		return nil, r.census.refresh(ctx, false) // an operator's discard still makes room
	}
	if err := r.census.refresh(ctx, history.interrupted); err != nil {
		return nil, err
	}
	due, err := r.schedule.dueGroups(ctx)
	if err != nil {
		return nil, err
	}
	history.interrupted = false
	if r.now().Sub(history.forgotAt) > forgetInterval {
		history.forgotAt = r.now()
		if err := continuity.CallStore(ctx, r.opt.Store.Forget); err != nil && ctx.Err() == nil {
			r.log.Warn("a background job failed", zap.String("job", "quarantine cleanup"), zap.Error(err), zap.Stringer("hint", health.RemedyOf(err)))
		}
	}
	return due, nil
}

// awaitsOlder reports whether older events may still be quarantined, and restores their order once all have arrived.
// A restore can remove entries whose events the outbox still has. The relay quarantines what is in flight before it
// reads those again, so the quarantine has newer events of a key and lacks older ones. So it does after a backfill that lacked
// deleted rows. A full quarantine does not wait for those, because they would find no room.
func (r *Releaser) awaitsOlder(ctx context.Context) bool {
	restored, unordered := r.room.lacksOlder.Load(), r.room.needsReorder.Load()
	if !restored && !unordered {
		return false
	}
	if !r.term.Proven() || r.term.Replaying() {
		return restored || !r.room.Full()
	}
	if r.polls || unordered { // otherwise the events kept their positions, and Keep has ordered them
		if err := continuity.CallStore(ctx, r.opt.Store.Reorder); err != nil {
			r.log.Warn("cannot release events from quarantine", zap.Error(err))
			return true
		}
	}
	r.room.ExpectOlder(false)
	r.room.needsReorder.Store(false)
	return false
}

// awaitsReplay reports whether the stream's replay must end first. The replay repeats an event if the relay cannot
// tell whether Kafka has it, and that repeat must precede the newer events of its key.
func (r *Releaser) awaitsReplay() bool {
	return !r.term.Proven() || !r.term.Replayed() && !r.pumpWaitsForRoom()
}

// pumpWaitsForRoom reports whether a full quarantine stalls the pump, so that the replay cannot end. The entries are
// older than the waiting event, and releasing them makes room.
func (r *Releaser) pumpWaitsForRoom() bool {
	turns, blocked := r.term.PumpProgress()
	waits := r.room.Full() && blocked && turns == r.pumpTurns
	r.pumpTurns = turns
	return waits
}

// releaseBatch releases groups together. A key with an event that is refused again waits, and the others continue.
// After any other failure each key is released alone, so that one cannot block the rest. Keys not tried before the
// deadline stay due.
func (r *Releaser) releaseBatch(delivery, intake context.Context, groups []checkpoint.Group, deadline time.Time) (errs error) {
	for {
		result, err := r.drainGroups(delivery, intake, groups)
		storeFailed := err != nil && health.FromPostgres(err)
		if result.ok || len(groups) == 1 || storeFailed {
			return err
		}
		before := len(groups)
		groups = slices.DeleteFunc(groups, func(g checkpoint.Group) bool { return result.refusedKeys[keyName(g.Topic, g.Key)] })
		if len(groups) == 0 || len(groups) == before {
			break
		}
	}
	for i := range groups {
		if intake.Err() != nil || i > 0 && time.Now().After(deadline) {
			break
		}
		_, err := r.drainGroups(delivery, intake, groups[i:i+1])
		errs = errors.Join(errs, err)
	}
	return errs
}

// drainGroups publishes the entries of some groups in order, one release after another, and then unblocks the groups.
// Their new events are quarantined meanwhile. Near the end, the sink holds those back in memory instead.
func (r *Releaser) drainGroups(delivery, intake context.Context, groups []checkpoint.Group) (outcome, error) {
	var heldBack []checkpoint.Group
	defer func() {
		for _, g := range heldBack {
			r.sink.Hold(sink.Group(g)) // the group was not unblocked, so its events go into quarantine again
		}
	}()
	if !r.room.Full() { // otherwise the release must first make room for the pending events
		r.awaitStored(intake, groups)
	}
	limit := releaseAtOnce
	if groups[0].All {
		limit = 1 // the first event shows whether the topic accepts records
	}
	sealed := false // no further entry can join the groups
	defer r.sink.Unreserve()
	for r.sink.Reserve(intake); intake.Err() == nil && !r.term.Ended(); r.sink.Reserve(intake) {
		entries, isLast, err := r.opt.Store.Release(delivery, groups, limit)
		switch {
		case errors.Is(err, checkpoint.ErrHeld):
			return outcome{}, nil // the groups stay due
		case err != nil:
			return outcome{}, err
		case sealed && len(entries) == 0:
			if err := r.unblock(delivery, groups); err != nil {
				return outcome{}, err
			}
			heldBack = nil
			return outcome{ok: true}, nil
		case isLast && !sealed:
			heldBack = groups
			sealed = r.holdBack(groups)
		}
		if len(entries) == 0 {
			if !r.awaitStored(intake, groups) {
				return outcome{ok: true}, nil // other groups must first make room for the pending events
			}
			continue
		}
		result, err := r.publisher.publish(delivery, newRelease(groups, entries))
		if groups[0].All {
			r.schedule.noteAttempt(groups[0].Topic, result.ok)
		}
		if err != nil || !result.ok {
			return outcome{refusedKeys: result.refusedKeys}, err
		}
		limit = releaseAtOnce
	}
	return outcome{}, nil
}

// holdBack makes the groups' new events wait in the sink. It reports whether none is still on its way to the store.
func (r *Releaser) holdBack(groups []checkpoint.Group) bool {
	all := true
	for _, g := range groups {
		all = r.sink.HoldBack(sink.Group(g)) && all
	}
	return all
}

// awaitStored waits for the groups' events that are on their way to the store, and reports whether they arrived.
func (r *Releaser) awaitStored(ctx context.Context, groups []checkpoint.Group) bool {
	pending := func(g checkpoint.Group) bool { return !r.sink.Settled(sink.Group(g)) }
	for deadline := time.Now().Add(sinkTimeout); slices.ContainsFunc(groups, pending); {
		if retry.Wait(ctx, 5*time.Millisecond) != nil || time.Now().After(deadline) {
			return false
		}
	}
	return true
}

// unblock lets the events of empty groups flow again. Keys of a topic can stay blocked, and the sink may not know
// those whose entry an operator replaced or revived while it waited for the topic.
func (r *Releaser) unblock(ctx context.Context, groups []checkpoint.Group) error {
	var stillBlocked []sink.Group
	if groups[0].All {
		keys, err := queryStore(ctx, r.opt.Store.HeldKeys, groups[0].Topic)
		if err != nil {
			return err
		}
		for _, g := range keys {
			stillBlocked = append(stillBlocked, sink.Group(g))
		}
	}
	freed := slices.DeleteFunc(slices.Clone(groups), func(g checkpoint.Group) bool { return !r.sink.Free(sink.Group(g), stillBlocked...) })
	if len(freed) > 0 { // keys are not logged, because they can be personal data
		r.log.Info("keys unblocked; publishing resumed", zap.String("topic", freed[0].Topic), zap.Int("keys", len(freed)))
	}
	return nil
}
