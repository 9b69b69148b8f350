package outbox

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
)

const (
	resolvedNowSQL = `update {schema}parked_events set resolved_at = now(), resolved_by = session_user, resolution = $3`
	resolveSQL     = resolvedNowSQL + whereUnresolved
	// resolveRetiredSQL also sets the reason by which consumer_failures lists an ignored event.
	resolveRetiredSQL = resolvedNowSQL + `, reason = 'unhandled'` + whereUnresolved
)

// inFailedTransaction is the SQLSTATE of every statement after one that failed.
const inFailedTransaction = "25P02"

// applyClaimed resolves the event if it was parked, runs the handler if the outcome is Applied, and commits.
// A handlerErr is a failed attempt, and leaves the transaction ended. An err does not count against the event.
func (c *Consumer) applyClaimed(ctx context.Context, tx transaction, m *Message, h anyHandler, out Outcome, cl *claim) (handlerErr, err error) {
	if cl.wasParked() {
		if err := c.resolveParked(ctx, tx, m, out, cl); err != nil {
			return nil, err
		}
	}
	if out != Applied {
		return nil, tx.commit(ctx)
	}
	lent, err := tx.lend(ctx)
	if err != nil {
		return nil, err
	}
	handlerErr = c.runHandler(ctx, lent, m, h)
	if handlerErr == nil {
		handlerErr = commitHandled(ctx, lent)
	}
	tx.rollback(ctx)
	switch {
	case handlerErr == nil:
		return nil, nil
	case ctx.Err() != nil:
		return nil, fmt.Errorf("%w: %w", context.Cause(ctx), handlerErr)
	case c.excusesConflict(m, handlerErr):
		return nil, handlerErr
	}
	return handlerErr, nil
}

// commitHandled commits a handler's work. Any error is the handler's, which may have violated a deferred constraint
// or closed the connection. If the database is down instead, it will not accept the parked event either.
func commitHandled(ctx context.Context, lent transaction) error {
	err := lent.commit(ctx)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, pgx.ErrTxCommitRollback):
		return fmt.Errorf("the handler kept an error of a statement to itself: %w", err)
	}
	return fmt.Errorf("commit: %w", err)
}

// resolveParked records the outcome of a claimed event in parked_events. A stale event's id is not kept,
// because only an applied event is a duplicate when it comes again.
func (c *Consumer) resolveParked(ctx context.Context, tx transaction, m *Message, out Outcome, cl *claim) error {
	if out == Stale && c.storesID(m) {
		if err := c.unclaimID(ctx, tx, m); err != nil {
			return err
		}
	}
	template := resolveSQL
	if cl.waitedInVain() {
		template = resolveRetiredSQL
	}
	return tx.exec(ctx, c.sql.fill(template), c.opt.Name, m.ID.String(), out.String())
}
