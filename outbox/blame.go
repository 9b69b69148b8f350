package outbox

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
)

// Permanent marks a handler's error as the event's fault, which another attempt would repeat.
// The event is parked at once, and blocks only its own aggregate.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return &permanent{err}
}

type permanent struct{ error }

func (p *permanent) Unwrap() error { return p.error }

func isPermanent(err error) bool {
	var p *permanent
	return errors.As(err, &p)
}

// assignBlame returns the cause of a failed transaction either as the handler's error or as another error.
// Conflicts and lost connections become the handler's once the event has had them for RetryFor.
func (c *Consumer) assignBlame(ctx context.Context, m *Message, cause error, disconnected bool) (handlerErr, err error) {
	if ctx.Err() != nil {
		if disconnected {
			return nil, fmt.Errorf("%w: %w", context.Cause(ctx), cause)
		}
		return cause, nil
	}
	transient := disconnected || isConflict(cause) && !isPermanent(cause)
	if transient && !c.hasExpired(c.failures.add(m.ID, c.now(), 0)) {
		return nil, cause
	}
	return cause, nil
}

// hasExpired reports whether an event has been failing for RetryFor.
func (c *Consumer) hasExpired(f failure) bool { return c.now().Sub(f.since) >= c.opt.RetryFor }

// isDisconnect reports whether the error's SQLSTATE is a connection failure or a shutdown.
func isDisconnect(err error) bool {
	state := sqlState(err)
	return strings.HasPrefix(state, "08") || strings.HasPrefix(state, "57P")
}

// isHandlerLimit reports whether the handler panicked, or exceeded HandlerTimeout or one of the server's
// limits on a transaction's time. These can close the connection, but are no outage.
func isHandlerLimit(err error) bool {
	state := sqlState(err)
	return state == "25P03" || state == "25P04" || errors.Is(err, errTimedOut) || errors.Is(err, errPanicked)
}

// isCaughtError reports whether the handler continued after a failed statement, such as a duplicate key.
// PostgreSQL has then aborted the transaction.
func isCaughtError(err error) bool {
	return errors.Is(err, pgx.ErrTxCommitRollback) || sqlState(err) == inFailedTransaction
}

// isDataError reports whether PostgreSQL refused the event's data: an invalid value (class 22), a violated
// constraint (23), or a value that is too large for an index (54).
func isDataError(err error) bool {
	state := sqlState(err)
	return strings.HasPrefix(state, "22") || strings.HasPrefix(state, "23") || strings.HasPrefix(state, "54")
}
