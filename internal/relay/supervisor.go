package relay

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// pacing is how long the supervisor waits between attempts.
type pacing struct {
	passing, permanent, costly retry.Backoff
	// nothingDue says that the last session ended for a backfill that turned out not to be due.
	nothingDue bool
	noTable    bool    // a pattern has matched no table, so the application's migrations may still be running
	outage     *outage // nil unless the last attempt found no primary
}

// outage paces the attempts while no primary accepts connections. They cost the servers little, and every
// event waits for the first that succeeds, so they stay frequent and only the warnings back off.
type outage struct {
	attempts, warnings retry.Backoff
	nextWarning        time.Time
}

func newOutage() *outage {
	return &outage{
		attempts: retry.Backoff{Min: 200 * time.Millisecond, Max: 500 * time.Millisecond},
		warnings: retry.Backoff{Min: time.Second, Max: 30 * time.Second},
	}
}

// next returns the wait after a failed attempt, and whether to log that failure.
func (o *outage) next(now time.Time) (wait time.Duration, warn bool) {
	if warn = !now.Before(o.nextWarning); warn {
		o.nextWarning = now.Add(o.warnings.Next())
	}
	return o.attempts.Next(), warn
}

// supervise makes one attempt after another until intake ends or an error needs a decision. It alone
// starts and ends terms.
func (r *Relay) supervise(intake, delivery context.Context) error {
	pace := &pacing{
		passing:   retry.Backoff{Min: 200 * time.Millisecond, Max: 30 * time.Second},
		permanent: retry.Backoff{Min: 5 * time.Second, Max: 60 * time.Second},
		costly:    retry.Backoff{Min: 10 * time.Minute, Max: time.Hour},
	}
	defer r.copies.leave()
	draining, cancel := r.withDrainTimeout(intake, delivery)
	defer cancel()
	var mark pglogrepl.LSN
	for intake.Err() == nil {
		began := r.now()
		err := r.attempt(intake, delivery)
		r.copies.sessionEnded(err)
		if r.opt.Source.Messages {
			err = slot.WithoutTable(err)
		}
		before := mark
		if mark = r.current().tracker.Mark(); mark > before || r.now().Sub(began) > time.Minute {
			// Only after progress: a session that fails at its first message would be repeated without pause.
			pace.passing.Reset()
			pace.permanent.Reset()
		}
		if r.streamed || !pg.IsNoPrimary(err) {
			pace.outage = nil
		} else if pace.outage == nil {
			pace.outage = newOutage()
		}
		if err == nil && r.initialDone && r.opt.InitialOnly {
			return nil
		}
		if intake.Err() != nil || delivery.Err() != nil {
			if NeedsDecision(err) || IsFenced(err) || errors.Is(err, ErrDrainIncomplete) && !r.current().pending() {
				return err
			}
			break // a stream that ends with us is no fault
		}
		wait, fatal := r.react(intake, delivery, err, pace)
		if fatal != nil {
			return fatal
		}
		if classify(err).isStall() {
			r.current().deliverSuspended(intake, wait)
		}
		if watch := r.opt.Source.WatchHolder; watch != nil && r.waitsForStreamingRelay(err) {
			watch(intake)
		} else if wait > 0 && r.pause(intake, wait) != nil {
			break
		}
	}
	return r.drainWithoutStream(draining)
}

// attempt publishes the initial snapshot and the due backfill, each in a term of its own, and then streams.
func (r *Relay) attempt(intake, delivery context.Context) error {
	r.streamed = false
	if follows := r.opt.Source.Follows; follows != nil && follows() > 0 {
		r.checkpointer.FollowTimeline()
	}
	if r.opt.Source.Locate != nil {
		if err := r.opt.Source.Locate(intake); err != nil {
			return err
		}
	}
	if r.publication.outdated.Load() {
		r.confirmer.PublicationMended() // the monitor would never report the repair, and the session checks for itself
	}
	if err := r.confirmer.PublicationError(); err != nil {
		return err
	}
	if r.current().spent() {
		r.nextTerm(nil)
	}
	if over, err := r.initial(intake, delivery); over || err != nil {
		return err
	}
	if err := r.backfill(intake, delivery); err != nil {
		return err
	}
	return r.session(intake, delivery, r.current())
}

// nextTerm ends the current term and begins another. Nothing may be in flight. amend, which may be nil,
// adds to the outcome what only the caller knows.
func (r *Relay) nextTerm(amend func(*outcome)) *term {
	r.checkpointer.Renew(func(replacement map[checkpoint.Partition]int64) *progress.Claim {
		var o outcome
		if last := r.current(); last != nil {
			o = last.outcome()
		}
		if amend != nil {
			amend(&o)
		}
		t := newTerm(r.parts, o, replacement)
		r.term.Store(t)
		return t.claim
	})
	return r.current()
}

// react handles the end of an attempt. It returns how long to wait before the next one, or the error with
// which the relay exits.
func (r *Relay) react(intake, delivery context.Context, cause error, pace *pacing) (time.Duration, error) {
	if errors.Is(cause, backfill.ErrDue) {
		return r.prepareBackfill(intake, cause, pace), nil
	}
	pace.nothingDue = false
	startOver, _ := errors.AsType[*continuity.StartOverError](cause)
	switch {
	case errors.Is(cause, errPassed):
		return 0, nil
	case errors.Is(cause, errMaybeRestored):
		return 0, r.rescan(intake, delivery)
	case changesProtocol(cause):
		r.noteProtocolChange(cause)
		return 0, nil
	case errors.Is(cause, errAnotherKafka), errors.Is(cause, progress.ErrRegained):
		return 0, r.reclaim(intake, delivery, cause)
	case startOver != nil:
		return 0, r.startOver(intake, delivery, startOver)
	}
	if broken := r.confirmer.PublicationError(); broken != nil {
		r.publication.noteUnpublished(intake, cause) // the session may have found another table than the monitor did
		cause = broken                               // the stream was closed for this
		r.publication.noteUnpublished(intake, cause)
	} else if r.publication.current() == nil {
		r.publication.noteUnpublished(intake, cause)
	}
	t := r.current()
	if t.skipTo = r.skipTarget(intake, t, cause); t.skipTo > t.tracker.Mark() {
		t.took(t.skipTo) // the stream never brings what is before it
		r.status.set(r.now(), health.Holding, health.Publication, cause)
		return pace.passing.Next(), nil
	}
	wait, err := r.fail(intake, t, cause, pace)
	if err != nil && continuity.SlotGoneReason(cause) != "" {
		t.deliverBeforeExit(intake, delivery)
	}
	return wait, err
}

// prepareBackfill requests the backfill for which a session has ended.
func (r *Relay) prepareBackfill(ctx context.Context, cause error, pace *pacing) (wait time.Duration) {
	r.backfills.Request(ctx)
	if err := r.gaps.Reload(ctx); err != nil {
		r.log.Warn("cannot read gap records", zap.Error(err))
		return pace.passing.Next()
	}
	again := pace.nothingDue
	if pace.nothingDue = len(r.backfills.Due()) == 0; pace.nothingDue && again {
		wait = pace.passing.Next()
		r.log.Warn("no replication stream", zap.String("reason", "gap"), zap.Error(cause),
			zap.Stringer("hint", problem.Do("%q shows the gap", walpost.Status)), zap.Duration("retry_in", wait))
	}
	return wait
}

// reclaim begins a new term because another Kafka cluster answers, or the checkpoint is usable again.
func (r *Relay) reclaim(intake, delivery context.Context, cause error) error {
	t := r.current()
	r.checkpointer.NoteKafkaMoved(nil, r.sink.Status().Cluster, t.tracker.Mark()) // shown while the rest is delivered
	if err := t.settleAll(intake, delivery); err != nil {
		return err
	}
	r.nextTerm(nil)
	if errors.Is(cause, progress.ErrRegained) {
		r.checkpointer.Enable()
	}
	return nil
}

// startOver begins a new term because the database may have been restored. Everything in flight is
// delivered first: it was committed once, even if the server does not have it any more.
func (r *Relay) startOver(intake, delivery context.Context, cause *continuity.StartOverError) error {
	t := r.current()
	// Without a checkpoint, only the slot shows a successor.
	if cause.Moved && t.hasEventsInFlight() && (r.checkpointer.Disabled() || errors.Is(t.checkClaim(intake), ErrReplaced)) {
		return ErrReplaced
	}
	if err := t.settleAll(intake, delivery); err != nil {
		return err
	}
	newest := zap.Time("newest_event", r.status.newestEvent())
	if r.opt.Source.Polls { // the cause speaks of positions, and those of a polled table are not in the WAL
		r.log.Warn("restarting from the stored cursor: another instance has moved it, or the database was restored and may lack events that are in Kafka", newest)
		r.log.Debug("reason for restarting from the stored cursor", zap.Error(cause))
	} else {
		r.log.Warn("restarting from the slot's position: the database may lack events that are in Kafka", zap.Error(cause),
			zap.Stringer("published_up_to", t.tracker.Mark()), newest)
	}
	r.backfills.Reconsider()
	r.publication.set(nil) // it was restored too
	r.initialFound = true
	r.nextTerm(func(o *outcome) { o.startOver(cause) })
	return nil
}

// fail shows why there is no stream, and decides between waiting and exiting.
func (r *Relay) fail(ctx context.Context, t *term, cause error, pace *pacing) (wait time.Duration, err error) {
	if !r.streamed && classify(cause).isRefusal() {
		cause = cmp.Or(r.findClone(ctx), cause)
	}
	kind := classify(cause)
	if kind.action == waitForSlot && !errors.Is(cause, slot.ErrOwnSender) && t.hasEventsInFlight() {
		return 0, ErrReplaced
	}
	if kind.reason != health.Clone {
		r.copies.judge = CloneJudge{} // the next failover gets the whole patience again
	}
	pace.noTable = pace.noTable || errors.Is(cause, tables.ErrNoTable)
	neverCompared := r.publication.current() == nil && !r.publication.outdated.Load()
	if neverCompared && !r.initialFound && !pace.noTable && kind.setup && !r.checkpointer.HasPublished() {
		return 0, cause // nothing was ever published: the set-up is at fault
	}
	waiting := r.status.is(kind.state, kind.reason)
	since := r.status.ended(r.now(), r.streamed, t.tracker.Mark(), kind.reason, cause)
	r.status.set(since, kind.state, kind.reason, cause)
	if kind.action == waitForSlot || kind.action == awaitAnnouncement {
		t.yielded = true
		r.recent.forget()
		if !r.checkpointer.Disabled() { // without a checkpoint, only the monitor can notice a change meanwhile
			r.publication.forget()
		}
	}
	switch kind.action {
	case giveUp:
		r.noteSlotGone(ctx, cause)
		if kind.reason == health.SlotMissing && len(r.gaps.Open()) > 0 { // this is not a first setup
			cause = problem.WithHint(cause, health.RemedyOf(cause).After(problem.Run(walpost.Init)))
		}
		return 0, cause
	case yield:
		return 0, cause
	case waitForSlot:
		r.checkpointer.WarnIfDisabled()
		switch {
		case waiting:
		case kind.reason == health.OnlyPrinted, kind.reason == health.AnotherProgram:
			r.log.Error("waiting for the slot", zap.Error(cause), zap.Stringer("hint", health.RemedyOf(cause)))
		case r.opt.Source.Polls:
			r.log.Info("waiting for the lease", zap.String("detail", cause.Error()))
		default:
			r.log.Info("waiting for the slot", zap.String("detail", cause.Error()))
		}
		return time.Second, nil
	case awaitAnnouncement:
		if !waiting {
			r.log.Error("relay stalled", zap.Stringer("reason", kind.reason), zap.Error(cause), zap.Stringer("hint", health.RemedyOf(cause)))
		}
		return 5 * time.Second, nil
	case hold, holdLong:
		if wait = pace.permanent.Next(); kind.action == holdLong {
			wait = pace.costly.Next()
		} else if kind.setup && !r.streamed {
			wait = min(wait, 10*time.Second) // such an attempt costs little, and no monitor sees the repair before the first stream
		}
		r.log.Error("relay stalled", zap.Stringer("reason", kind.reason), zap.String("error", cause.Error()), zap.Stringer("hint", health.RemedyOf(cause)), zap.Duration("retry_in", wait))
	default:
		if pace.outage != nil {
			var warn bool
			if wait, warn = pace.outage.next(r.now()); !warn {
				break
			}
		} else if wait = pace.passing.Next(); kind.reason == health.Clone || errors.Is(cause, pg.ErrStandby) || pg.IsLocked(cause) || errors.Is(cause, ErrMisnamed) {
			wait = min(wait, 3*time.Second) // after a failover, a lock or an operator's repair, all events wait for this
		}
		r.log.Warn("no replication stream", zap.Stringer("reason", kind.reason), zap.Error(cause),
			zap.Stringer("hint", health.RemedyOf(cause)), zap.Duration("retry_in", wait))
	}
	return wait, nil
}

// noteSlotGone records the gap of a missing or invalidated slot before the relay exits. A new slot would hide it.
func (r *Relay) noteSlotGone(ctx context.Context, cause error) {
	reason := continuity.SlotGoneReason(cause)
	if reason == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkpointTimeout)
	defer cancel()
	c, err := r.opt.Store.Load(ctx)
	if err != nil || !c.Known() {
		return // nothing shows that there was a slot, or nothing can be written
	}
	detail := cause.Error()
	if !r.opt.Source.Polls && c.LSN < r.checkpointer.Saved() { // the next relay cannot know that
		detail += "; the database also lacks what the relay had written to it, as after a restore, so Kafka may have events that it has lost"
		r.log.Warn("Kafka may have events that the database has lost", zap.Time("newest_event", r.status.newestEvent()), zap.Time("checkpoint_saved", c.SavedAt),
			zap.Stringer("hint", problem.Do("run %q, then list these events with %q; %q reports them as unknown", walpost.Recover, walpost.KafkaOnly, walpost.Verify)))
	}
	r.gaps.StreamBegan(0)
	r.gaps.Note(continuity.SlotGone(c, reason, detail))
	if err := r.gaps.Sync(ctx); err != nil {
		r.log.Warn("cannot record the gap in the database", zap.Error(err))
	}
}

// waitsForStreamingRelay reports whether the last attempt failed because another relay's walsender has the slot.
// A relay that publishes a snapshot or a backfill has none.
func (r *Relay) waitsForStreamingRelay(cause error) bool {
	_, definite := catalog.Definite(cause)
	return definite && catalog.SQLState(cause) == pgerrcode.ObjectInUse && r.status.is(health.WaitingForSlot, health.SlotInUse)
}

// pause waits before the next attempt, or until the publication is repaired.
func (r *Relay) pause(ctx context.Context, wait time.Duration) error {
	select {
	case <-time.After(wait):
		return nil
	case <-r.publication.mended:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
