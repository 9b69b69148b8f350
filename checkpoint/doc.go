// Package checkpoint knows up to which WAL position everything is delivered.
//
// This package is a part of the relay. Applications that write or consume events need
// [github.com/walpost/walpost/outbox] instead.
//
// A Tracker keeps the transactions that still have undelivered events, in
// commit order, and derives the low-water mark: the highest position with
// nothing pending at or below it. A relay confirms no position beyond the mark to
// PostgreSQL, and the mark moves only here.
//
// docs/architecture.md has the invariants I1 to I11 of walpost. How this package keeps
// its part of them:
//
//   - I1 The mark passes a transaction only when everything of it and of all older ones
//     is settled. A maximum over acks would not do: acks arrive in any order.
//   - I4 A keepalive position counts after everything that was received before it;
//     with nothing pending it counts at once.
//   - I5 The mark does not go backwards while a session lasts. A new one may begin at an older position (Rewind, Reset).
//   - I7 Memory follows the transactions that have pending events, not those that were
//     settled after a stuck one, however long it is stuck.
//
// A Store keeps the mark in tables of the database that the slot belongs to. With it
// are the history that the mark belongs to and, for each partition, an offset. Every
// event below that offset also lies below the mark. So the next relay can send
// nothing twice.
//
// The package has all of the relay's tables in schema walpost, and the
// statements on them: also gaps, the quarantine, replays, the ledger of deleted rows,
// holds, maintenance and the operator log. Commands read and change them by functions
// of this package. Most tables are defined in the file that uses them; schema.go lists
// all of them, and has the upgrade.
//
// It does not speak the replication protocol, nor Kafka's.
package checkpoint
