package connectorconfig

import (
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
)

// A connector's file is configuration, and its faults are told in the same way.
type (
	// Error is one fault of a file.
	Error = config.Error
	// Errors are all faults that were found, in the order of the file.
	Errors = config.Errors
)

// unsetVariableError is a reference that setting one environment variable would resolve.
type unsetVariableError struct {
	cause    *Error
	variable string
}

func unsetVariable(text, variable string) error {
	return &unsetVariableError{&Error{Text: text, Fix: problem.Plain("set " + variable + " where walpost runs")}, variable}
}

func (e *unsetVariableError) Error() string { return e.cause.Error() }

func (e *unsetVariableError) Unwrap() error { return e.cause }
