package outbox

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/jackc/pgx/v5"
)

// Handler applies one event inside tx, which it must not commit or roll back. Work outside tx must be
// idempotent by m.ID, because the handler runs again after a rollback.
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
	return h(ctx, tx.(pgxTransaction).tx, m)
}

func (c *Consumer) nilHandlerError() error {
	return c.opt.invalid("the handler is nil", "pass the function that applies an event")
}

var (
	errTimedOut = fmt.Errorf("the handler exceeded HandlerTimeout: %w", context.DeadlineExceeded)
	errPanicked = errors.New("the handler panicked")
)

// runHandler calls the handler, subject to HandlerTimeout and ParkPanics.
func (c *Consumer) runHandler(ctx context.Context, tx transaction, m *Message, h anyHandler) (err error) {
	if c.opt.HandlerTimeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, c.opt.HandlerTimeout, errTimedOut)
		defer cancel()
	}
	if c.opt.ParkPanics {
		defer func() {
			if value := recover(); value != nil {
				c.eventLog(m).ErrorContext(ctx, "handler panicked", "panic", value, "stack", string(debug.Stack()))
				err = Permanent(fmt.Errorf("%w: %v", errPanicked, value))
			}
		}()
	}
	defer c.abortWhenHung(ctx, tx)()
	err = h.call(ctx, tx, *m)
	switch {
	case c.opt.HandlerTimeout == 0 || !errors.Is(context.Cause(ctx), errTimedOut):
		return err
	case err == nil || errors.Is(errTimedOut, err):
		return errTimedOut
	}
	return fmt.Errorf("%w: %w", errTimedOut, err)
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
