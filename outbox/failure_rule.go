package outbox

import (
	"errors"
	"time"
)

const (
	// maxAttempts is how often a failing handler runs before its event is parked. The last attempt
	// is left out unless it can begin within lastAttemptWithin of the first failure.
	maxAttempts       = 3
	lastAttemptWithin = 2 * time.Second
	// maxConflicts is how often a transaction is repeated after a conflict with another, before that counts as a failure.
	maxConflicts = 30
)

// Permanent marks a handler's error as one that another attempt would repeat. The event is parked at once.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return &markedError{error: err}
}

// Outage marks a handler's error as the outage of something that it needs. The event is not parked, but tried again
// without limit, and blocks the events after it meanwhile. If an error is marked twice, the outer mark counts.
func Outage(err error) error {
	if err == nil {
		return nil
	}
	return &markedError{error: err, outage: true}
}

// markedError is a result of Permanent or Outage.
type markedError struct {
	error
	outage bool
}

func (e *markedError) Unwrap() error { return e.error }

func isPermanent(err error) bool {
	var marked *markedError
	return errors.As(err, &marked) && !marked.outage
}

func isOutage(err error) bool {
	var marked *markedError
	return errors.As(err, &marked) && marked.outage
}

// excusesConflict counts a handler's conflict, and reports whether its transaction is to be repeated without counting as a failure.
func (c *Consumer) excusesConflict(m *Message, handlerErr error) bool {
	if !isConflict(handlerErr) || isPermanent(handlerErr) || isOutage(handlerErr) {
		return false
	}
	return c.failures.add(m.ID, c.now(), func(f *failure) { f.conflicts++ }).conflicts <= maxConflicts
}

// countFailure counts a handler's error, and reports whether its event is to be parked.
func (c *Consumer) countFailure(m *Message, handlerErr error) (park bool) {
	if isOutage(handlerErr) {
		c.failures.add(m.ID, c.now(), func(f *failure) { f.outages++ })
		return false
	}
	f := c.failures.add(m.ID, c.now(), func(f *failure) { f.attempts++ })
	isSlow := c.now().Sub(f.since) >= lastAttemptWithin
	if isPermanent(handlerErr) || f.attempts >= maxAttempts || f.attempts == maxAttempts-1 && isSlow {
		return true
	}
	c.eventLog(m).Warn("handler failed; trying again", "err", handlerErr)
	return false
}
