package outbox

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/jackc/pgx/v5"
)

// Handler applies one event inside tx. The event fails if the handler commits or rolls back tx; savepoints are fine.
// Work outside tx must be idempotent by m.ID, because the handler runs again after a rollback. A Handler gets events of
// every type, so one that skips unknown types loses those of a new type during a deploy: see [Handlers].
type Handler func(ctx context.Context, tx pgx.Tx, m Message) error

// anyHandler is a Handler or an SQLHandler.
type anyHandler interface {
	// check returns an error if the handler is nil, or is for another driver than the consumer's.
	check(c *Consumer) error
	call(ctx context.Context, tx transaction, m Message) error
}

func (h Handler) check(c *Consumer) error {
	if h == nil {
		return c.nilHandlerError()
	}
	if _, ok := c.db.(pgxDatabase); !ok {
		return c.opt.invalid("a consumer on database/sql cannot run a pgx Handler", "call the method whose name ends in SQL")
	}
	return nil
}

func (h Handler) call(ctx context.Context, tx transaction, m Message) error {
	return h(ctx, tx.(pgxTransaction).forHandler(), m)
}

func (c *Consumer) nilHandlerError() error {
	return c.opt.invalid("the handler is nil", "pass the function that applies an event")
}

var (
	errTimedOut = fmt.Errorf("the handler exceeded HandlerTimeout: %w", context.DeadlineExceeded)
	errPanicked = errors.New("the handler panicked")
	errEndedTx  = errors.New("a handler must not commit or roll back its transaction, but may use a savepoint")
)

// runHandler calls the handler in a lent transaction. It fails if the handler panics, exceeds HandlerTimeout, or ends the transaction.
func (c *Consumer) runHandler(ctx context.Context, lent transaction, m *Message, h anyHandler) error {
	if c.opt.HandlerTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, c.opt.HandlerTimeout, errTimedOut)
		defer cancel()
	}
	err := c.superviseHandler(ctx, lent, m, h)
	var cause error
	switch {
	case c.opt.HandlerTimeout > 0 && errors.Is(context.Cause(ctx), errTimedOut):
		cause = errTimedOut
	case ctx.Err() == nil && lent.wasEnded(err != nil):
		cause = errEndedTx
	default:
		return err
	}
	if err == nil || errors.Is(cause, err) {
		return cause
	}
	return fmt.Errorf("%w: %w", cause, err)
}

// superviseHandler calls the handler, turns its panic into an error, and aborts its transaction if it hangs.
func (c *Consumer) superviseHandler(ctx context.Context, tx transaction, m *Message, h anyHandler) (err error) {
	defer func() {
		if value := recover(); value != nil {
			c.eventLog(m).ErrorContext(ctx, "handler panicked", "panic", value, "stack", string(debug.Stack()))
			err = fmt.Errorf("%w: %v", errPanicked, value)
		}
	}()
	defer c.abortWhenHung(ctx, tx)()
	return c.callHandler(ctx, tx, m, h)
}

// abortWhenHung aborts the transaction if the handler outlives its context by abortAfter. Otherwise the server
// would keep the event locked against its next owner. The caller calls returned when the handler has returned.
func (c *Consumer) abortWhenHung(ctx context.Context, tx transaction) (returned func()) {
	handlerDone := make(chan struct{})
	watchDone := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(watchDone)
		select {
		case <-handlerDone:
		case <-time.After(c.abortAfter):
			tx.abort()
		}
	})
	return func() {
		close(handlerDone)
		if !stop() {
			<-watchDone // the connection may soon belong to another transaction
		}
	}
}
