package config

import (
	"fmt"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
)

// exitCode is the process's exit code for a configuration that does not do.
const exitCode = 2

// Error is one fault of the configuration: what is wrong, and what to do.
// Neither line holds a secret.
type Error problem.Error

func newError(text, hint string) *Error { return &Error{Text: text, Fix: problem.Plain(hint)} }

func (e *Error) Error() string { return e.Text }

// Remedy returns what to do.
func (e *Error) Remedy() *problem.Remedy { return e.Fix }

// Hint is the line printed below the error.
func (e *Error) Hint() string { return e.Fix.String() }

// ExitCode is that of a usage or configuration error.
func (e *Error) ExitCode() int { return exitCode }

// Errors are all faults that were found, in the order in which they were found.
type Errors []*Error

// maxErrors is how many errors are reported. A file of the wrong kind has one on each line.
const maxErrors = 20

// Capped shortens a long list, and ends it with an error that says so.
func (es Errors) Capped() Errors {
	if len(es) <= maxErrors {
		return es
	}
	return append(es[:maxErrors:maxErrors], &Error{
		Text: fmt.Sprintf("only the first %d errors are shown", maxErrors), Fix: problem.Plain("check that this is the right file, then fix these errors to see the others"),
	})
}

func (es Errors) Error() string {
	lines := make([]string, len(es))
	for i, e := range es {
		lines[i] = e.Text
	}
	return strings.Join(lines, "; ")
}

// Errors lists them for a printer that gives each its own lines.
func (es Errors) Errors() []error {
	list := make([]error, len(es))
	for i, e := range es {
		list[i] = e
	}
	return list
}

// ExitCode is that of a usage or configuration error.
func (es Errors) ExitCode() int { return exitCode }
