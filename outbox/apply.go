package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
)

const resolveSQL = `update {schema}parked_events set resolved_at = now(), resolved_by = session_user, resolution = $3` + whereUnresolved

// inFailedTransaction is the SQLSTATE of every statement after one that failed.
const inFailedTransaction = "25P02"

// applyClaimed runs the handler if the outcome is Applied, resolves the event if it was parked, and commits.
// A handlerErr counts as a failed attempt, and leaves the transaction ended. An err does not count.
func (c *Consumer) applyClaimed(ctx context.Context, tx transaction, m *Message, h anyHandler, out Outcome, parked bool) (handlerErr, err error) {
	if out == Applied {
		if err := c.runHandler(ctx, tx, m, h); err != nil {
			disconnected := tx.rollbackFailed(ctx) || isDisconnect(err)
			return c.assignBlame(ctx, m, err, disconnected && !isHandlerLimit(err))
		}
	}
	if parked {
		// If the handler has hidden a failed statement, the commit reports it.
		if err := c.resolveParked(ctx, tx, m, out); err != nil && sqlState(err) != inFailedTransaction {
			return nil, err
		}
	}
	err = tx.commit(ctx)
	switch {
	case err == nil:
		return nil, nil
	case errors.Is(err, pgx.ErrTxCommitRollback):
		return fmt.Errorf("the handler kept an error of a statement to itself: %w", err), nil
	case errors.Is(err, pgx.ErrTxClosed), errors.Is(err, sql.ErrTxDone) && ctx.Err() == nil:
		err = fmt.Errorf("%w: a handler must not call Commit or Rollback of its tx", err)
	}
	// A refusal at commit, as by a deferred constraint, is the handler's error too.
	return c.assignBlame(ctx, m, fmt.Errorf("commit: %w", err), sqlState(err) == "" || isDisconnect(err))
}

// resolveParked records the outcome of a claimed event in parked_events. A stale event's id is not kept,
// because only an applied event is a duplicate when it comes again.
func (c *Consumer) resolveParked(ctx context.Context, tx transaction, m *Message, out Outcome) error {
	if out == Stale && c.storesID(m) {
		if err := c.unclaimID(ctx, tx, m); err != nil {
			return err
		}
	}
	return tx.exec(ctx, c.sql.fill(resolveSQL), c.opt.Name, m.ID.String(), out.String())
}
