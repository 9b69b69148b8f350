// Package poll reads an outbox table with queries, for databases that give no replication slot.
//
// A Stream gives what package slot gives: pgoutput messages, in an order that is the same on every
// replay, and it takes confirmations. So everything after it is the same code.
//
// Neither a sequence nor a time nor a transaction id says which rows are new: a transaction can
// commit long after others that began later. Snapshots do. The table has a column tx, which the
// server fills with the transaction's id, and a row is new when its transaction is visible in
// the snapshot of now, and not in the one up to which everything is published. What lies between two
// snapshots is a window.
//
// The invariants kept here:
//
//   - O4 No event is missed, and those of one aggregate come in the order of their commits. The
//     application changes the aggregate's row before it writes the event, and so the second of two
//     transactions gets a higher number only when the first has committed; a reader that sees the second
//     sees the first. Inside of a window the numbers tell the order.
//   - O5 A window is made durable before anything of it is handed over. That write comes after those
//     whose rows it covers, so they are durable, too, also where their transactions did not wait for
//     the disk. Only who has the lease writes.
//
// The package needs no state of a session between transactions. So it works behind PgBouncer.
package poll
