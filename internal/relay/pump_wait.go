package relay

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/relay/health"
)

// wait is what a pump waits for. It is immutable, so that announcing one allocates nothing.
type wait struct {
	what        string      // completes "the relay is waiting for"
	usesMonitor bool        // it also lasts while the monitor has no connection
	err         error       // of the last attempt, or nil
	reason      health.Code // makes the relay unready at once; zero: only a stall does
}

// The waits of a pump.
var (
	forServer     = &wait{what: "PostgreSQL to send more"} // it holds no message
	forRow        = &wait{what: "PostgreSQL to send the next row of a table"}
	forStart      = &wait{what: "the checks at the start of a session"}
	forCatalog    = &wait{what: "a lookup in PostgreSQL's catalog", usesMonitor: true}
	forSink       = &wait{what: "room in its buffer"}
	forQuarantine = &wait{what: "the quarantine"}
	forLongRow    = &wait{what: "a large row to be read and stored"}
	forOperator   = &wait{what: "an operator"}
)

// currentWait holds a pump's wait, or nil while the pump works.
type currentWait struct{ atomic.Pointer[wait] }

// isBlocked reports whether the pump waits for something other than the server, and so does not read the stream.
func (c *currentWait) isBlocked() bool {
	w := c.Load()
	return w != nil && w != forServer && w != forRow
}

// keepingErrors returns a context in which pg.TellWait sets the error of the current wait.
func (c *currentWait) keepingErrors(ctx context.Context) context.Context {
	return pg.OnWait(ctx, func(why *pg.Error) {
		pg.TellWait(ctx, why)
		if w := c.Load(); w != nil && w != forServer {
			failed := *w
			failed.err = why
			c.CompareAndSwap(w, &failed)
		}
	})
}

// awaitRegistry announces that a schema registry's response is overdue, until over is called.
func (c *currentWait) awaitRegistry(why error) (over func()) {
	before := c.Swap(&wait{what: "the schema registry", err: why, reason: health.RegistryUnreachable})
	return func() { c.Store(before) }
}

// heldError is a failure of PostgreSQL while the pump held a message. The next session gets that message again, and
// needs the same table or login for it.
type heldError struct {
	error
	commit pglogrepl.LSN // of the message's transaction, or zero
}

func (e *heldError) Unwrap() error { return e.error }

// describeHeld wraps the error of handling a message in a heldError, if it is one. ctx is that of the pump's waits.
func (p *pump) describeHeld(ctx context.Context, err error) error {
	if ctx.Err() != nil && event.IsRegistryAway(err) {
		return context.Cause(ctx) // it has cancelled the request
	}
	if ctx.Err() != nil || !health.FromPostgres(err) {
		return err
	}
	held := &heldError{error: err}
	if t := p.decoder.Ahead(0, nil).Transaction; t != nil {
		held.commit = t.CommitLSN
	}
	return held
}

// recurs reports whether a new session will start well, and fail where the last one did.
func recurs(reason health.Code, err error) bool {
	_, held := errors.AsType[*heldError](err)
	return held || reason.Recurs()
}
