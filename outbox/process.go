package outbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"
)

// maxConcurrentConflicts is how often one call repeats a transaction under Concurrent, which keeps the waits to milliseconds.
const maxConcurrentConflicts = 3

var (
	errChanged = errors.New("the aggregate was changed concurrently")
	errReused  = errors.New("another event had this id, and was applied")
)

// Process stores the message's id, checks its version and runs h, all in one transaction. If it returns
// no error, the message is finished: commit the offset. After an error, nothing has happened or
// the outcome is unknown: do not commit the offset, wait, and call again.
//
// If h fails or panics, it is tried two or three times, and the event is then parked for [Consumer.Retry].
// A [Permanent] error parks it at once. An [Outage] is returned, as is the error of a database that does not accept
// the parked event. A serialization failure, deadlock or lock timeout counts as a failure only after 30 repeats.
//
// Parked events that waited for the message are applied too, each in its own transaction.
func (c *Consumer) Process(ctx context.Context, m Message, h Handler) (Result, error) {
	return c.process(ctx, m, h)
}

func (c *Consumer) process(ctx context.Context, m Message, h anyHandler) (Result, error) {
	began := c.now()
	d := delivery{consumer: c, message: &m, handler: h, result: Result{Message: m}}
	err := cmp.Or(h.check(c), m.check())
	if err == nil {
		err = c.renewHandlers(ctx)
	}
	if err == nil && c.mayBeFirstLateVersion(&m) {
		err = transact(ctx, c.db.begin, func(tx transaction) error { return c.checkLateStart(ctx, tx, &m) })
	}
	if err == nil {
		err = d.runGuarded(ctx)
	}
	if err == nil && d.unblocks {
		err = c.releaseFollowers(ctx, &m, h)
	}
	if err != nil {
		d.result.Err = err
	}
	return c.report(d.result, began), err
}

// delivery is one call of Process.
type delivery struct {
	consumer *Consumer
	message  *Message
	handler  anyHandler
	crashes  int // if not 0, the event is parked instead of being applied

	result   Result
	unblocks bool // parked events of the aggregate may be next
}

// nextStep is what a delivery does after an attempt.
type nextStep int

const (
	finish      nextStep = iota // return, unless the error is a conflict
	retrySoon                   // wait, and attempt again
	returnError                 // leave the next attempt to the caller
)

// runGuarded runs the delivery under the crash guard. A crash skips guard.leave.
func (d *delivery) runGuarded(ctx context.Context) error {
	c := d.consumer
	defer c.logWhenSlow(ctx, d.message).Stop()
	guard, err := c.guardOf(ctx, d.message)
	if err != nil {
		return err
	}
	if guard == nil {
		return d.run(ctx)
	}
	entry, err := guard.enter(ctx, d.message)
	defer entry.pass.release()
	if err != nil {
		return err
	}
	d.crashes = entry.crashes
	err = d.run(ctx)
	if err != nil && ctx.Err() == nil && !c.failures.get(d.message.ID).since.IsZero() {
		guard.recordFailure(ctx, d.message)
	}
	return cmp.Or(err, guard.leave(ctx, d.message, entry, err == nil))
}

// run repeats attempts until the message is finished or the caller has to wait.
func (d *delivery) run(ctx context.Context) error {
	c := d.consumer
	afterFailure := backoff{least: c.opt.BackoffMin, most: c.opt.BackoffMax}
	afterConflict := c.conflictBackoff()
	conflictsLeft := maxConflicts
	if c.opt.Concurrent {
		conflictsLeft = maxConcurrentConflicts
	}
	for ctx.Err() == nil {
		var wait time.Duration
		switch next, err := d.attempt(ctx); {
		case next == returnError, next == retrySoon && c.opt.Concurrent:
			return err
		case next == retrySoon:
			wait = afterFailure.next()
		case err == nil:
			c.failures.forget(d.message.ID)
			return nil
		case conflictsLeft > 0 && (isConflict(err) || errors.Is(err, errChanged)):
			conflictsLeft--
			wait = afterConflict.next()
		default:
			return missing("process "+d.message.String(), err)
		}
		if err := c.sleep(ctx, wait); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// attempt applies, skips or parks the message.
func (d *delivery) attempt(ctx context.Context) (nextStep, error) {
	c := d.consumer
	cl, handlerErr, err := d.claimAndApply(ctx)
	d.result.Position = cl.previousVersion()
	d.result.Since = valueOrZero(cl.othersSince)
	outcome, reason := cl.outcome()
	switch {
	case err != nil:
		return finish, err
	case handlerErr != nil:
		return d.handleFailure(ctx, handlerErr)
	case cl.verdict == isNext && d.crashes > 0:
		d.result.Attempts = d.crashes
		d.result.Err = crashError(d.crashes)
		return finish, d.park(ctx, Crash, d.crashes)
	case cl.verdict == isNext:
		d.result.Attempts++
		d.result.Err = nil
	case c.needsFirstVersion(d.message, &cl):
		return returnError, firstVersionError(d.message)
	case cl.verdict == isGap && c.opt.Versions == RejectGaps:
		return returnError, gapError(d.message, &cl)
	case cl.verdict == isGap && c.opt.Versions == DeferGaps && c.failures.addGap(d.message.ID, c.now()) < c.opt.GapWait:
		return retrySoon, gapError(d.message, &cl)
	case cl.verdict == isReused:
		d.result.Err = errReused
		return finish, d.park(ctx, reason, 0)
	case reason != "" && cl.verdict != isParked:
		return finish, d.park(ctx, reason, 0)
	case c.isNewStale(d.message, &cl):
		if err := d.keepStale(ctx); err != nil {
			return finish, err
		}
	}
	d.result.Outcome = outcome
	d.result.Reason = reason
	if cl.waitedInVain() {
		d.result.Reason = Unhandled
	}
	d.unblocks = cl.mayUnblock()
	return finish, nil
}

// claimAndApply runs the message's transaction. Its errors are those of applyClaimed.
func (d *delivery) claimAndApply(ctx context.Context) (cl claim, handlerErr, err error) {
	c := d.consumer
	ms := []Message{*d.message}
	if repeats := c.peekRepeats(ctx, ms); repeats != nil {
		return repeats[0], nil, nil
	}
	tx, claims, err := c.beginAndClaim(ctx, ms)
	if err != nil {
		return claim{}, nil, err
	}
	defer tx.rollback(ctx)
	cl = claims[0]
	if !cl.needsCommit() || cl.verdict == isNext && d.crashes > 0 {
		return cl, nil, nil
	}
	outcome, _ := cl.outcome()
	handlerErr, err = c.applyClaimed(ctx, tx, d.message, d.handler, outcome, &cl)
	return cl, handlerErr, err
}

// handleFailure counts a handler's error, and parks the event if further attempts are pointless.
func (d *delivery) handleFailure(ctx context.Context, handlerErr error) (nextStep, error) {
	d.result.Attempts++
	d.result.Err = handlerErr
	switch {
	case d.consumer.countFailure(d.message, handlerErr):
		return finish, d.park(ctx, Failed, 0)
	case isOutage(handlerErr):
		return returnError, &Error{
			Text:     d.message.String() + ": its handler reports an outage",
			Err:      handlerErr,
			HintText: "the event is tried again until the handler no longer returns outbox.Outage",
		}
	}
	return retrySoon, &Error{Text: d.message.String() + ": its handler failed", Err: handlerErr, HintText: "the event is tried again, and then parked"}
}

// park parks the message in a new transaction, and sets the outcome.
func (d *delivery) park(ctx context.Context, reason Reason, attempts int) error {
	err := transact(ctx, d.consumer.db.begin, func(tx transaction) error {
		if err := d.consumer.pin.Load().check(ctx, tx); err != nil {
			return err
		}
		return d.consumer.park(ctx, tx, d.message, reason, d.result.Err, attempts)
	})
	if err == nil {
		d.result.Outcome = reason.outcome()
		d.result.Reason = reason
	}
	return err
}

func gapError(m *Message, cl *claim) error {
	hint := "find the missing events and send them again, or change the consumer's version policy"
	if cl.position == nil {
		hint += ". " + midHistoryHint
	}
	return &Error{
		Text:     fmt.Sprintf("%s: the aggregate is at version %d", m, cl.previousVersion()),
		HintText: hint,
		Kind:     ErrGap,
	}
}
