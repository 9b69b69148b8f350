package client

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"
)

// ResponseTimeout is how long a broker may take to respond. It grows while the broker is slow;
// otherwise a broker that needs more time would be sent the same request forever.
type ResponseTimeout struct {
	mu          sync.Mutex
	least, most time.Duration
	limit       time.Duration
	slow        time.Time // when a response last took more than least
	missed      time.Time // when a request last timed out
	grew        time.Time // when the limit was last raised after a slow broker timed out
}

const (
	// TimeoutGrowth is the largest multiple of the configured timeout that a broker is given.
	TimeoutGrowth = 12
	// A response is quick if it takes less than the configured timeout divided by quickShare.
	quickShare = 12
	// slowFor is how long a slow or missing response keeps the timeout raised.
	slowFor = 10 * time.Minute
)

// NewResponseTimeout returns a timeout that starts at least and never falls below it.
func NewResponseTimeout(least time.Duration) *ResponseTimeout {
	return &ResponseTimeout{least: least, most: TimeoutGrowth * least, limit: least}
}

// Ask calls f, which makes one request, under the current timeout. A quick response may reset the timeout.
func (a *ResponseTimeout) Ask(ctx context.Context, f func(context.Context) error) error {
	began := time.Now()
	err := a.Request(ctx, f)
	if err == nil {
		a.noteIfQuick(time.Since(began))
	}
	return err
}

type timeoutKey struct{}

// AskSeveral is Ask for an f that makes several requests. Each gets its own timeout through limitRequest.
// A shared one would always cut off the last request to a slow broker and close its connection,
// and the next attempt would have to log in as well.
func (a *ResponseTimeout) AskSeveral(ctx context.Context, f func(context.Context) error) error {
	began := time.Now()
	err := f(context.WithValue(ctx, timeoutKey{}, a))
	if err == nil {
		a.noteIfQuick(time.Since(began))
	}
	return err
}

// limitRequest calls f, which makes one request. Within AskSeveral, it applies the timeout.
func limitRequest(ctx context.Context, f func(context.Context) error) error {
	if a, ok := ctx.Value(timeoutKey{}).(*ResponseTimeout); ok {
		return a.Request(ctx, f)
	}
	return f(ctx)
}

// Request is like Ask, but a quick response does not reset the timeout.
func (a *ResponseTimeout) Request(ctx context.Context, f func(context.Context) error) error {
	call, cancel := context.WithTimeout(ctx, a.Allowed())
	defer cancel()
	began := time.Now()
	err := f(call)
	switch {
	case ctx.Err() != nil:
	case err == nil:
		a.NoteIfSlow(time.Since(began))
	case call.Err() != nil, errors.Is(err, os.ErrDeadlineExceeded): // the latter while a connection was set up
		a.NoteTimeout()
	}
	return err
}

// GrewSince reports whether a slow broker has timed out, and was given more time, after then.
func (a *ResponseTimeout) GrewSince(then time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.grew.After(then)
}

// Allowed returns the current timeout.
func (a *ResponseTimeout) Allowed() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	if time.Since(a.slow) > slowFor && time.Since(a.missed) > slowFor {
		a.limit = a.least
	}
	return a.limit
}

// NoteTimeout doubles the timeout, up to its maximum, after a request has timed out.
func (a *ResponseTimeout) NoteTimeout() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.missed = time.Now()
	if a.limit < a.most && time.Since(a.slow) <= slowFor {
		a.grew = a.missed
	}
	a.limit = min(2*a.limit, a.most)
}

// NoteIfSlow raises the timeout if a response took longer than configured. It grows only by doubling,
// because each change can replace all connections.
func (a *ResponseTimeout) NoteIfSlow(took time.Duration) {
	if took <= a.least {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.slow = time.Now()
	for a.limit < min(2*took, a.most) {
		a.limit = min(2*a.limit, a.most)
	}
}

// noteIfQuick resets the timeout if no recent response was slow: those that timed out were lost.
// Only a quick response shows that, because a new connection with TLS and SASL needs many responses within the timeout.
func (a *ResponseTimeout) noteIfQuick(took time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if took < a.least/quickShare && time.Since(a.slow) > slowFor {
		a.limit = a.least
	}
}
