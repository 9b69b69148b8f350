// Package slot owns the replication slot and its stream, and passes messages on without knowing what they mean. It may
// import catalog, which checks the tables and their publication, but not tablescan, which reads rows.
//
// This package is a part of the relay. Applications that write or consume events need
// [github.com/walpost/walpost/outbox] instead.
//
// Inspect and CheckSlot say whether the slot is what the relay needs, and Monitor repeats that check together with the
// publication's. Only Create and tablescan's Snapshot.MakeSlot create a permanent slot: a missing, invalidated or foreign
// slot is an error that names the gap and the remedies (I6). Stream reads from the slot and confirms to it (I4, I5).
// docs/architecture.md has the invariants I1 to I13.
//
// Drop and Advance are for an operator's commands, and for the guard if guard.on_critical is release. Package relay
// never calls them.
//
// The package does not look into pg_roles to find out what its own role may do, because managed servers grant
// privileges in ways that do not show there. It tries, and reports the server's error.
package slot
