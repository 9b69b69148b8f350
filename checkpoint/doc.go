// Package checkpoint tracks up to which WAL position everything is delivered, and owns the relay's tables.
//
// It is a part of the relay. Applications that write or consume events need
// [github.com/walpost/walpost/outbox] instead.
//
// A Tracker keeps the transactions that still have undelivered events, in commit order, and derives the
// low-water mark: the highest position with nothing pending at or below it. A relay confirms no position
// beyond the mark. The Tracker keeps its part of the invariants in docs/architecture.md:
//
//   - I1: The mark passes a transaction only when it and all older ones are settled. Acknowledgements arrive
//     in any order, so their maximum would not do.
//   - I4: A keepalive position counts after everything that was received before it.
//   - I5: The mark does not go back within a session. A new one may begin earlier (Rewind).
//   - I7: Memory depends on the transactions with pending events, not on those settled after a stuck one.
//
// A Store keeps the mark, the Kafka offsets that belong to it, the gaps and the quarantine in the schema walpost
// of the slot's database. Commands use the same tables through functions that take a connection.
//
// The SQL is in the folder sql: the tables in sql/schema, their history in sql/migrations, and the statements
// in files named after their subjects. statement.go describes the format. docs/reference/tables.md is generated
// from the schema, and the condition Current is derived from it.
package checkpoint
