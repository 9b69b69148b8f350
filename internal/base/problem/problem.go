// Package problem has the error that walpost shows to an operator: what went wrong, what to do about it,
// and with which code a command exits. The parts stay separate until cli.Print or the logger scrubs and
// prints them, so no caller has to take a message apart.
//
// Declare an error type of its own only if callers test for the type or read its fields.
package problem

import (
	"cmp"
	"errors"
)

// Error is an error with a hint and an exit code. Set Text, Err or both. A field that is left empty takes
// its value from the cause.
type Error struct {
	Code int     // the exit code, one of those in package cli
	Kind error   // a sentinel that errors.Is finds, such as catalog.ErrTable; it may be nil
	Text string  // what went wrong; it replaces the message of the cause
	Fix  *Remedy // what to do about it
	Err  error   // the cause
}

// Advice is a plain hint, which is shown whole and gets no flags, or a remedy.
type Advice interface{ string | *Remedy }

// AsRemedy converts either kind of advice.
func AsRemedy[A Advice](advice A) *Remedy {
	if hint, ok := any(advice).(string); ok {
		return Plain(hint)
	}
	return any(advice).(*Remedy)
}

// New returns an error with a hint.
func New[A Advice](text string, hint A) error { return &Error{Text: text, Fix: AsRemedy(hint)} }

// WithHint returns cause with another hint.
func WithHint[A Advice](cause error, hint A) error { return &Error{Fix: AsRemedy(hint), Err: cause} }

func (e *Error) Error() string {
	if e.Text == "" && e.Err != nil {
		return e.Err.Error()
	}
	return e.Text
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// Is reports whether target is the error's kind.
func (e *Error) Is(target error) bool { return errors.Is(e.Kind, target) }

// Remedy returns what to do.
func (e *Error) Remedy() *Remedy { return cmp.Or(e.Fix, RemedyOf(e.Err)) }

// Hint renders the remedy. Errors of the exported packages have the same method.
func (e *Error) Hint() string { return e.Remedy().String() }

// ExitCode returns the exit code, or 0 if neither e nor its cause has one.
func (e *Error) ExitCode() int {
	if e.Code != 0 {
		return e.Code
	}
	return Code(e.Err)
}

// Classified is an error that states whether a retry can succeed without an operator.
type Classified interface{ Passing() bool }

// RemedyOf returns the remedy of the outermost error in err's tree that has a Remedy or a Hint method, or nil.
func RemedyOf(err error) *Remedy {
	switch err := err.(type) {
	case interface{ Remedy() *Remedy }:
		return err.Remedy()
	case interface{ Hint() string }:
		return Plain(err.Hint())
	case interface{ Unwrap() error }:
		return RemedyOf(err.Unwrap())
	case interface{ Unwrap() []error }:
		for _, each := range err.Unwrap() {
			if r := RemedyOf(each); r != nil {
				return r
			}
		}
	}
	return nil
}

// RemedyOr is RemedyOf with a fallback for an error that has no remedy.
func RemedyOr[A Advice](err error, fallback A) *Remedy {
	return cmp.Or(RemedyOf(err), AsRemedy(fallback))
}

// Hint renders an error's remedy without a relay's flags. To show it to an operator, pass RemedyOf on instead.
func Hint(err error) string { return RemedyOf(err).String() }

// HintOr is Hint with a fallback for an error that has no hint.
func HintOr(err error, fallback string) string { return cmp.Or(Hint(err), fallback) }

// Code returns the exit code of the outermost error in err's chain that has one, or 0.
func Code(err error) int {
	var coded interface{ ExitCode() int }
	if errors.As(err, &coded) {
		return coded.ExitCode()
	}
	return 0
}
