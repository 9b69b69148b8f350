// Package mapping helps an operator map an outbox table that walpost did not create.
//
// [Propose] reads a table's columns, [Guess] assigns them to roles by their names and types, and [File] writes the
// result as a configuration that explains itself. [Notes] and [NullableKey] report what an existing mapping leaves out.
// [RetentionCondition] keeps cleanup from deleting rows that another tool may still need.
//
// The package never decides what the relay publishes. Only the configuration does, which package event applies.
package mapping
