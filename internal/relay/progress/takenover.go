package progress

import (
	"github.com/walpost/walpost/internal/base/problem"
)

// TakenOverError says that another relay of the same slot has claimed the
// checkpoint.
type TakenOverError struct{ Err error }

func (e *TakenOverError) Error() string { return "another relay took over: " + e.Err.Error() }

// Remedy says what to do.
func (e *TakenOverError) Remedy() *problem.Remedy {
	return problem.Do("the other instance is now the active relay").
		Else("if that is unintended, stop it and restart this instance")
}

// Unwrap gives the cause.
func (e *TakenOverError) Unwrap() error { return e.Err }
