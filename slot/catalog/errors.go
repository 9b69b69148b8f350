package catalog

import (
	"cmp"
	"errors"
	"strings"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/base/problem"
)

// What callers branch on. Every *Error wraps exactly one of these, or of those in package slot.
var (
	ErrInUse       = errors.New("slot in use")               // passing: another instance streams
	ErrUnfit       = errors.New("unsuitable slot")           // two_phase, plugin, database, physical
	ErrPublication = errors.New("unsuitable publication")    // missing, re-created, table not in it
	ErrTable       = errors.New("unsuitable outbox table")   // missing, re-created, not readable as an outbox
	ErrServer      = errors.New("unsuitable server setting") // wal_level, no free slot, standby
	ErrDenied      = errors.New("not permitted")             // authentication or privileges
)

// Error says in one line what is wrong and in another what to do about it.
// Neither holds a password.
type Error struct {
	Kind     error
	Text     string
	HintText string // the hint as plain text, used if Fix is nil; may be empty
	SQLState string // of the server's error, when there is one
	Err      error  // the cause, may be nil
	// Fix is the hint as steps. It takes precedence over HintText.
	Fix *problem.Remedy
	// At is the change that the server could not decode; zero: it is none of that, or the server did not say.
	At pglogrepl.LSN
	// MessageEnd is the end of the logical message that the server could not send; zero: it failed on something else.
	MessageEnd pglogrepl.LSN
	// Unpublished is the outbox table that the publication lacks; nil: the error is another one.
	Unpublished *Unpublished
}

func (e *Error) Error() string {
	if e.Err == nil {
		return e.Text
	}
	cause := e.Err.Error()
	if strings.Contains(e.Text, cause) {
		return e.Text
	}
	return e.Text + ": " + cause
}

// Hint is the line printed below the error.
func (e *Error) Hint() string { return e.Remedy().String() }

// Remedy returns the hint as steps, for walpost's own output.
func (e *Error) Remedy() *problem.Remedy { return cmp.Or(e.Fix, problem.Plain(e.HintText)) }

// Unwrap gives the kind and the cause.
func (e *Error) Unwrap() []error {
	if e.Err == nil {
		return []error{e.Kind}
	}
	return []error{e.Kind, e.Err}
}
