// Package slot owns what PostgreSQL keeps for the relay: the publication, the
// replication slot and the replication session. It is the only user of the
// replication protocol. It passes messages and rows on, and does not know what they
// mean.
//
// This package is a part of the relay. Applications that write or consume events need
// [github.com/walpost/walpost/outbox] instead.
//
// Inspect, CheckSlot and CheckPublication say whether slot and publication are
// what the relay needs, and Monitor goes on asking. Only Create and
// Snapshot.MakeSlot make a permanent slot: a missing, invalidated or foreign slot is an error that
// names the gap and the ways out, never a silent re-creation (I6). Stream reads
// from the slot and confirms to it (I4, I5). Snapshot and Cursor read the rows of
// outbox tables by SQL: before a first stream, to fill a gap, or for a replay.
// docs/architecture.md has the invariants I1 to I13.
//
// The tables are checked by SQL as well as by the stream, because PostgreSQL is
// silent about a table that left the publication or was created again, and from 18
// on about a publication that is gone, too.
//
// Drop and Advance are for commands that an operator gives, and for the guard where the operator
// has set guard.on_critical to release. Package relay never calls them.
// The package does not look into pg_roles to find out what its own role may do. Managed
// servers give rights in ways that do not show there. So it tries, and passes the
// server's own words on.
package slot
