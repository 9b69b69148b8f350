package router

import (
	"errors"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// optionError refuses a value with which Debezium would not start, or would fail at every row.
func optionError(name, value, text, hint string) error {
	if value != "" {
		name += "=" + value
	}
	return problem.New(name+": "+text, hint)
}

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
