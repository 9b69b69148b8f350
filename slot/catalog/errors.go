package catalog

import (
	"errors"
	"strings"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

// The kinds that callers branch on. An *Error has one of these, or of those in package slot, and so can a *problem.Error.
var (
	ErrInUse       = errors.New("slot in use")               // passing: another instance streams
	ErrUnfit       = errors.New("unsuitable slot")           // two_phase, plugin, database, physical
	ErrPublication = errors.New("unsuitable publication")    // missing, re-created, table not in it
	ErrTable       = errors.New("unsuitable outbox table")   // missing, re-created, not readable as an outbox
	ErrServer      = errors.New("unsuitable server setting") // wal_level, no free slot, standby
	ErrDenied      = errors.New("not permitted")             // authentication or privileges
)

// Error is a definite answer about a slot, a publication or a table. Only package slot and its subpackages create one.
// It never contains a password.
type Error struct {
	Kind     error
	Text     string
	Fix      *problem.Remedy // may be nil
	SQLState string          // of the server's error, when there is one
	Err      error           // the cause, may be nil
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

// Remedy returns what to do.
func (e *Error) Remedy() *problem.Remedy { return e.Fix }

// Unwrap gives the kind and the cause.
func (e *Error) Unwrap() []error {
	if e.Err == nil {
		return []error{e.Kind}
	}
	return []error{e.Kind, e.Err}
}

// Problem returns e as a problem.Error of the same kind.
func (e *Error) Problem() *problem.Error {
	return &problem.Error{Kind: e.Kind, Text: e.Error(), Fix: e.Fix, Err: e}
}

// Definite returns the outermost error in err's tree that has a kind. Without one, err says only that a query got no answer.
func Definite(err error) (*problem.Error, bool) {
	if e, ok := err.(*problem.Error); ok && e.Kind != nil {
		return e, true
	}
	switch err := err.(type) {
	case *Error:
		return err.Problem(), true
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

// SQLState is like pg.SQLState, and also finds the code of an Error that has no cause.
func SQLState(err error) string {
	if e, ok := errors.AsType[*Error](err); ok && e.SQLState != "" {
		return e.SQLState
	}
	return pg.SQLState(err)
}
