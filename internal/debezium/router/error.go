package router

import (
	"errors"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// OptionError is an option with which Debezium would not start, or would fail at
// every row.
type OptionError struct {
	Name  string // of the option in the connector's configuration
	Value string
	Text  string
	hint  string
}

// Error names the option and what is wrong with it.
func (e *OptionError) Error() string {
	if e.Value == "" {
		return e.Name + ": " + e.Text
	}
	return e.Name + "=" + e.Value + ": " + e.Text
}

// Hint says in one line what to do.
func (e *OptionError) Hint() string { return e.hint }

// passing says whether a retry with the same record can succeed.
func passing(err error) bool {
	e, ok := errors.AsType[*kafkaconnect.Error](err)
	return ok && e.Passing
}

// isSchemaRefused reports whether a registry has refused a record's subject or schema.
func isSchemaRefused(err error) bool {
	e, ok := errors.AsType[*kafkaconnect.Error](err)
	return ok && e.SchemaRefused
}
