package outbox

import (
	"cmp"
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
)

// ProcessTx is Process inside the caller's transaction: the message is finished when that commits.
// An error of h is returned and not parked, and the caller must roll back. h gets tx itself, and its panic is not recovered.
// HandlerTimeout does not apply, and DeferGaps parks at once. Events that waited for the message stay parked until
// the aggregate's next message, Retry or Resume.
func (c *Consumer) ProcessTx(ctx context.Context, tx pgx.Tx, m Message, h Handler) (Result, error) {
	if tx == nil {
		return c.processTx(ctx, nil, m, h)
	}
	return c.processTx(ctx, pgxTransaction{tx: tx}, m, h)
}

func (c *Consumer) processTx(ctx context.Context, tx transaction, m Message, h anyHandler) (Result, error) {
	began := c.now()
	err := cmp.Or(h.check(c), m.check())
	if err == nil && tx == nil {
		err = noTransaction("nil")
	}
	if err == nil && c.mayBeFirstLateVersion(&m) {
		err = c.checkLateStart(ctx, tx, &m)
	}
	if err != nil {
		return c.report(Result{Message: m, Err: err}, began), err
	}
	for conflicts := 0; ; conflicts++ {
		r, err := c.attemptInTx(ctx, tx, &m, h)
		if !errors.Is(err, errChanged) || conflicts == maxConflicts {
			r.Err = errors.Join(r.Err, err)
			return c.report(r, began), err
		}
	}
}

func (c *Consumer) attemptInTx(ctx context.Context, tx transaction, m *Message, h anyHandler) (Result, error) {
	cl, err := c.claimInSavepoint(ctx, tx, m)
	if err != nil {
		return Result{Message: *m}, missing("process "+m.String(), err)
	}
	r := Result{Message: *m, Position: cl.previousVersion(), Since: valueOrZero(cl.othersSince)}
	outcome, reason := cl.outcome()
	if cl.verdict == isReused {
		r.Err = errReused
	}
	switch {
	case cl.verdict == isNext:
		r.Attempts = 1
		err = c.callHandler(ctx, tx, m, h)
	case c.needsFirstVersion(m, &cl):
		err = firstVersionError(m)
	case cl.verdict == isGap && c.opt.Versions == RejectGaps:
		err = gapError(m, &cl)
	case reason != "" && cl.verdict != isParked:
		// The savepoint releases the locks after errChanged.
		err = transact(ctx, tx.savepoint, func(tx transaction) error { return c.park(ctx, tx, m, reason, r.Err, 0) })
	case c.isNewStale(m, &cl):
		err = c.keepStale(ctx, tx, m)
	}
	if err == nil && cl.needsCommit() && cl.othersSince != nil {
		err = c.wakeFollowers(ctx, tx, m)
	}
	if err == nil && cl.needsCommit() && cl.wasParked() {
		err = c.resolveParked(ctx, tx, m, outcome, &cl)
	}
	if err == nil {
		r.Outcome = outcome
		r.Reason = reason
	}
	if err == nil && cl.waitedInVain() {
		r.Reason = Unhandled
	}
	return r, err
}

// claimInSavepoint claims a message, and undoes the claim if the message is to be skipped or parked.
func (c *Consumer) claimInSavepoint(ctx context.Context, tx transaction, m *Message) (claim, error) {
	savepoint, err := tx.savepoint(ctx)
	if err != nil {
		return claim{}, err
	}
	defer savepoint.rollback(ctx)
	cl, err := c.claimIn(ctx, savepoint, m, false)
	if err == nil && cl.needsCommit() {
		err = savepoint.commit(ctx)
	}
	return cl, err
}
