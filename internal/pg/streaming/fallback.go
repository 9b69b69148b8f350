package streaming

import (
	"errors"
	"fmt"

	"github.com/jackc/pglogrepl"
)

// Reason is the cause of a fallback, and a metric's label.
type Reason string

// The reasons for a fallback.
const (
	Subtransaction    Reason = "subtransaction"     // a subtransaction wrote a published row, and its abort may never be sent
	SavepointRollback Reason = "savepoint_rollback" // the server may decode the rest of the transaction with an outdated catalog
	Reconnect         Reason = "reconnect"          // a block from before the session can hide such a rollback
	CatalogChanged    Reason = "catalog_changed"    // so can any spill, which matters only if a published table has changed
	LogicalMessage    Reason = "logical_message"    // a message does not name its subtransaction
	TooLarge          Reason = "too_large"          // a row is too long to be read whole, or the held rows exceed the budget
	Unexpected        Reason = "unexpected_message" // a message is malformed or out of place
	ServerError       Reason = "server_error"       // the error may stem from a transaction that never commits
	Refused           Reason = "refused"            // the server does not start a session with streaming
)

// FallbackError ends a session whose successor must use protocol 1.
type FallbackError struct {
	Reason Reason
	LSN    pglogrepl.LSN // the newest position that the session has streamed
	// Cause is the server's error, or nil. It is not unwrapped: only an error that recurs with protocol 1 may be acted on.
	Cause error
}

func (e *FallbackError) Error() string {
	text := fmt.Sprintf("cannot stream large transactions at %s (%s)", e.LSN, e.Reason)
	if e.Cause != nil {
		text += ": " + e.Cause.Error()
	}
	return text
}

// IsFallback reports whether err is a FallbackError.
func IsFallback(err error) bool {
	_, ok := errors.AsType[*FallbackError](err)
	return ok
}
