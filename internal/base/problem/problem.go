// Package problem has the error that walpost shows to an operator: what went wrong, what to do about it,
// and with which code a command exits. The parts stay separate until cli.Print or the logger scrubs and
// prints them, so no caller has to take a message apart.
//
// Declare an error type of its own only if callers test for the type or read its fields.
package problem

import "errors"

// Error is an error with a hint and an exit code. Set Text, Err or both. A field that is left empty takes
// its value from the cause.
type Error struct {
	Code     int    // the exit code, one of those in package cli
	Text     string // what went wrong; it replaces the message of the cause
	HintText string // what to do about it
	Err      error  // the cause
}

// New returns an error with a hint.
func New(text, hint string) error { return &Error{Text: text, HintText: hint} }

// WithHint returns cause with another hint.
func WithHint(cause error, hint string) error { return &Error{HintText: hint, Err: cause} }

func (e *Error) Error() string {
	if e.Text == "" && e.Err != nil {
		return e.Err.Error()
	}
	return e.Text
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// Hint returns what to do. Errors of the exported packages have the same method.
func (e *Error) Hint() string {
	if e.HintText != "" {
		return e.HintText
	}
	return Hint(e.Err)
}

// ExitCode returns the exit code, or 0 if neither e nor its cause has one.
func (e *Error) ExitCode() int {
	if e.Code != 0 {
		return e.Code
	}
	return Code(e.Err)
}

// Classified is an error that states whether a retry can succeed without an operator.
type Classified interface{ Passing() bool }

// Hint returns the hint of the outermost error in err's chain that has a Hint method, or "".
func Hint(err error) string { return HintOr(err, "") }

// HintOr is Hint with a fallback for an error that has no hint.
func HintOr(err error, fallback string) string {
	var hinted interface{ Hint() string }
	if errors.As(err, &hinted) && hinted.Hint() != "" {
		return hinted.Hint()
	}
	return fallback
}

// Code returns the exit code of the outermost error in err's chain that has one, or 0.
func Code(err error) int {
	var coded interface{ ExitCode() int }
	if errors.As(err, &coded) {
		return coded.ExitCode()
	}
	return 0
}
