package cli

import (
	"cmp"

	"github.com/walpost/walpost/internal/base/problem"
)

// The exit codes of every command.
const (
	OK       = 0
	Failure  = 1 // something went wrong at run time
	Usage    = 2 // the command line or the configuration does not do
	Findings = 3 // a check found problems
	Decision = 4 // an operator has to decide: slot lost, foreign history, gap
	Fenced   = 5 // another instance of the same slot has taken over
)

// UsageError returns the error for an invalid command line.
func UsageError[A problem.Advice](text string, hint A) error {
	return &problem.Error{Code: Usage, Text: text, Fix: problem.AsRemedy(hint)}
}

// ExitCode is that of the outermost error that has one, and Failure where none
// does.
func ExitCode(err error) int {
	if err == nil {
		return OK
	}
	return cmp.Or(problem.Code(err), Failure)
}
