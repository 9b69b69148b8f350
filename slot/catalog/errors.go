package catalog

import (
	"cmp"
	"errors"
	"strings"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

// The kinds that callers branch on. A definite answer about a slot, a publication or a table is a *problem.Error with
// one of these kinds, or of those in package slot.
var (
	ErrInUse       = errors.New("slot in use")               // passing: another instance streams
	ErrUnfit       = errors.New("unsuitable slot")           // two_phase, plugin, database, physical
	ErrPublication = errors.New("unsuitable publication")    // missing, re-created, table not in it
	ErrTable       = errors.New("unsuitable outbox table")   // missing, re-created, not readable as an outbox
	ErrServer      = errors.New("unsuitable server setting") // wal_level, no free slot, standby
	ErrDenied      = errors.New("not permitted")             // authentication or privileges
)

// Cause holds the facts behind a definite answer that callers act on. It is the Err of a problem.Error.
type Cause struct {
	Err      error  // the server's error, may be nil
	SQLState string // the server's code, if Err does not carry it
	// At is the change that the server could not decode; zero: it is none of that, or the server did not say.
	At pglogrepl.LSN
	// MessageEnd is the end of the logical message that the server could not send; zero: it failed on something else.
	MessageEnd pglogrepl.LSN
	// Unpublished is the outbox table that the publication lacks; nil: the error is another one.
	Unpublished *Unpublished
}

func (c *Cause) Error() string {
	if c.Err == nil {
		return ""
	}
	return c.Err.Error()
}

// Unwrap returns the server's error.
func (c *Cause) Unwrap() error { return c.Err }

// CauseOf returns the Cause in err's tree, or an empty one.
func CauseOf(err error) Cause {
	if c, ok := errors.AsType[*Cause](err); ok {
		return *c
	}
	return Cause{}
}

// AppendCause adds the message of e's cause to e's text, unless the text quotes it already.
func AppendCause(e *problem.Error) *problem.Error {
	if e.Err != nil && !strings.Contains(e.Text, e.Err.Error()) {
		e.Text += ": " + e.Err.Error()
	}
	return e
}

// Definite returns the outermost error in err's tree that has a kind. Without one, err says only that a query got no answer.
func Definite(err error) (*problem.Error, bool) {
	if e, ok := err.(*problem.Error); ok && e.Kind != nil {
		return e, true
	}
	switch err := err.(type) {
	case interface{ Unwrap() error }:
		return Definite(err.Unwrap())
	case interface{ Unwrap() []error }:
		for _, each := range err.Unwrap() {
			if e, ok := Definite(each); ok {
				return e, true
			}
		}
	}
	return nil, false
}

// SQLState is like pg.SQLState, and also finds the code of a Cause.
func SQLState(err error) string { return cmp.Or(CauseOf(err).SQLState, pg.SQLState(err)) }
