package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"
)

const (
	// backoffSQL is the wait of a failed event, as in the SQL function park_record. It reads attempts before their increment.
	backoffSQL = `least(interval '5 seconds' * 2 ^ least(attempts, 10), greatest(now() - parked_at, interval '5 seconds'), interval '1 hour')`

	markFailedSQL = `update {schema}parked_events set reason = 'failed', error = $3, attempts = attempts + 1, begun = 0,
  next_attempt_at = now() + ` + backoffSQL + whereUnresolved
	markOutageSQL   = `update {schema}parked_events set next_attempt_at = now() + ` + backoffSQL + whereUnresolved + ` and next_attempt_at < 'infinity'`
	markCrashedSQL  = `update {schema}parked_events set reason = 'crash', error = $3` + whereUnresolved
	markBegunSQL    = `update {schema}parked_events set begun = begun + 1` + whereUnresolved
	markReturnedSQL = `update {schema}parked_events set begun = 0` + whereUnresolved
)

// release applies the parked events of one aggregate in order. By default it takes only events that waited for others.
type release struct {
	consumer   *Consumer
	handler    anyHandler
	aggregate  aggregateKey
	report     *ResumeReport
	manual     bool // an operator asked, so failed and crashed events are applied too
	withFailed bool
	withTooOld bool

	headUnversioned bool      // the last event that was selected has no version
	overtaking      bool      // such an event is stuck, and the versions continue without it
	begun           uuid.UUID // the event whose attempt is recorded for the crash guard
	pass            gatePass
}

// releaseStep is the state of a release after one transaction.
type releaseStep int

const (
	releaseContinues releaseStep = iota
	releaseExhausted
	releaseAtGap
	releaseAtUnhandled
	releaseFailed
)

// releaseFollowers applies the parked events that waited for m.
func (c *Consumer) releaseFollowers(ctx context.Context, m *Message, h anyHandler) error {
	r := release{consumer: c, handler: h, aggregate: aggregateKey{Type: m.AggregateType, ID: m.AggregateID}, report: &ResumeReport{}}
	return r.run(ctx)
}

func (r *release) run(ctx context.Context) (err error) {
	defer func() { r.pass.release() }()
	if r.consumer.opt.Concurrent {
		if r.pass, err = r.consumer.gate.enter(ctx, false); err != nil {
			return err
		}
	}
	err = r.applyAll(ctx)
	if err != nil && r.begun != uuid.Nil {
		err = errors.Join(err, r.recordReturn(ctx))
	}
	return err
}

func (r *release) applyAll(ctx context.Context) error {
	c := r.consumer
	conflicts := 0
	wait := c.conflictBackoff()
	failed := false
	for ctx.Err() == nil {
		step, err := r.applyHead(ctx)
		switch {
		case isConflict(err) && conflicts < maxConflicts:
			conflicts++
			if err := c.sleep(ctx, wait.next()); err != nil {
				return err
			}
			continue
		case err != nil:
			return missing(fmt.Sprintf("resume %s %s", r.aggregate.Type, r.aggregate.ID), err)
		case step == releaseContinues:
			conflicts, wait = 0, c.conflictBackoff()
			continue
		case step == releaseAtGap:
			r.report.Waiting++
			return nil
		case step == releaseFailed && !failed:
			r.report.Failed++
			failed = true
		}
		if r.manual || !r.headUnversioned || r.overtaking {
			return nil
		}
		r.overtaking = true
	}
	return context.Cause(ctx)
}

// applyHead selects, locks and applies the aggregate's next event, in one transaction.
func (r *release) applyHead(ctx context.Context) (releaseStep, error) {
	c := r.consumer
	began := c.now()
	tx, err := c.db.begin(ctx)
	if err != nil {
		return 0, err
	}
	defer tx.rollback(ctx)
	head, err := r.selectHead(ctx, tx)
	r.headUnversioned = err == nil && !c.checksVersion(&head.Message)
	if errors.Is(err, sql.ErrNoRows) || err == nil && !r.includes(head.Reason) {
		return releaseExhausted, nil
	}
	if err != nil {
		return 0, err
	}
	defer c.logWhenSlow(ctx, &head.Message).Stop()
	locked, err := c.lockParked(ctx, tx, head.Message.ID)
	if errors.Is(err, sql.ErrNoRows) {
		return releaseContinues, nil // another instance has resolved it
	}
	if err != nil {
		return 0, err
	}
	return r.applyLocked(ctx, tx, &locked, began)
}

// selectHead returns the aggregate's next parked event.
func (r *release) selectHead(ctx context.Context, tx transaction) (ParkedEvent, error) {
	c := r.consumer
	if r.aggregate.keyless != "" {
		return scanParked(tx.queryRow(ctx, c.sql.fill(lockParkedSQL), c.opt.Name, r.aggregate.keyless))
	}
	return scanParked(tx.queryRow(ctx, c.sql.fill(headSQL), c.opt.Name, r.aggregate.Type, r.aggregate.ID, r.withTooOld, r.overtaking))
}

// includes reports whether the release applies a head that is parked for the reason.
func (r *release) includes(reason Reason) bool {
	overtaken := r.overtaking && r.headUnversioned
	return r.manual || reason == Gap || reason == Behind || (reason == Failed || reason == Unhandled) && r.withFailed && !overtaken
}

func (r *release) applyLocked(ctx context.Context, tx transaction, p *ParkedEvent, began time.Time) (releaseStep, error) {
	c := r.consumer
	m := &p.Message
	cl, err := c.claimIn(ctx, tx, m, true)
	if err == nil && cl.verdict == isReused {
		if !r.manual && p.Reason != Gap && p.Reason != Unhandled {
			return releaseExhausted, nil // an operator decides
		}
		cl, err = c.claimReused(ctx, tx, m)
	}
	result := Result{Message: *m, Position: cl.previousVersion(), Released: true, Attempts: p.Attempts}
	switch {
	case err != nil:
		return 0, err
	case cl.verdict == isGap:
		return releaseAtGap, nil
	case cl.verdict == isUnhandled:
		tx.rollback(ctx)
		return releaseAtUnhandled, r.awaitHandler(ctx, p, began)
	case cl.verdict == isIgnored:
		result.Outcome = Ignored
		if cl.waitedInVain() {
			result.Reason = Unhandled
		}
	case cl.verdict == isDuplicate:
		result.Outcome = Duplicate
	case cl.verdict == isStale && p.Reason != Age: // the operator has confirmed that a too old event is new
		result.Outcome = Stale
	case c.opt.CrashGuard && !r.manual && r.begun != m.ID:
		tx.rollback(ctx)
		return r.recordAttempt(ctx, p, began)
	default:
		result.Outcome = Applied
		result.Attempts++
	}
	if cl.othersSince != nil && m.AggregateID != "" {
		if err := c.wakeFollowers(ctx, tx, m); err != nil {
			return 0, err
		}
	}
	handlerErr, err := c.applyClaimed(ctx, tx, m, r.handler, result.Outcome, &cl)
	switch {
	case err != nil:
		return 0, err
	case handlerErr != nil:
		result.Err = handlerErr
		return r.handleFailure(ctx, p, result, began)
	case result.Outcome == Applied:
		r.report.Applied++
	default:
		r.report.Settled++
	}
	c.failures.forget(m.ID)
	c.report(result, began)
	return releaseContinues, nil
}

// handleFailure counts the result's error. An event that has only waited gets as many attempts as a new one, and a failed event gets one.
func (r *release) handleFailure(ctx context.Context, p *ParkedEvent, result Result, began time.Time) (releaseStep, error) {
	c := r.consumer
	m := &p.Message
	if isOutage(result.Err) {
		return 0, errors.Join(result.Err, c.exec(ctx, "postpone "+m.String(), markOutageSQL, c.opt.Name, m.ID.String()))
	}
	if p.Reason != Failed && !c.countFailure(m, result.Err) {
		return releaseContinues, nil
	}
	result.Reason = Failed
	return releaseFailed, r.keepParked(ctx, markFailedSQL, result, began)
}

// awaitHandler leaves an event to the instances that have its handler. One that has only waited for others becomes Unhandled.
func (r *release) awaitHandler(ctx context.Context, p *ParkedEvent, began time.Time) error {
	c := r.consumer
	if p.Reason != Gap && p.Reason != Behind {
		return nil
	}
	err := c.exec(ctx, "park "+p.Message.String(), awaitHandlerSQL, c.opt.Name, p.Message.ID.String())
	if err == nil {
		c.report(Result{Message: p.Message, Outcome: Parked, Reason: Unhandled, Released: true}, began)
	}
	return err
}

// keepParked stores the result's error with its event, and reports the result.
func (r *release) keepParked(ctx context.Context, template string, result Result, began time.Time) error {
	c := r.consumer
	m := &result.Message
	err := c.exec(ctx, "record the error of "+m.String(), template, c.opt.Name, m.ID.String(), storable(result.Err.Error()))
	if err == nil {
		c.failures.forget(m.ID)
		result.Outcome = Parked
		c.report(result, began)
	}
	return err
}

// recordAttempt counts an attempt for the crash guard, before the handler runs. An event that has crashed
// the process runs alone, and after maxCrashes it is left to an operator.
func (r *release) recordAttempt(ctx context.Context, p *ParkedEvent, began time.Time) (step releaseStep, err error) {
	c := r.consumer
	if p.crashes >= maxCrashes {
		result := Result{Message: p.Message, Reason: Crash, Attempts: p.crashes, Err: crashError(p.crashes), Released: true}
		return releaseFailed, r.keepParked(ctx, markCrashedSQL, result, began)
	}
	if p.crashes > 0 && !r.pass.alone {
		r.pass.release()
		if r.pass, err = c.gate.enter(ctx, true); err != nil {
			return 0, err
		}
		r.pass.extend(p.crashes)
	}
	r.begun = p.Message.ID
	return releaseContinues, c.exec(ctx, "record an attempt", markBegunSQL, c.opt.Name, r.begun.String())
}

// recordReturn records that the last attempt did not crash the process.
func (r *release) recordReturn(ctx context.Context) error {
	ctx, cancel := cleanupContext(ctx)
	defer cancel()
	return r.consumer.exec(ctx, "record an attempt", markReturnedSQL, r.consumer.opt.Name, r.begun.String())
}
