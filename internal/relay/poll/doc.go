// Package poll reads an outbox table with queries, for databases that offer no replication slot.
//
// Like a slot, a Stream delivers pgoutput messages in the same order on every replay, and takes confirmations.
// It keeps the lease. A reader, from package window or marks, decides which rows are new.
//
//   - O4 No event is missed, and those of one aggregate come in the order of their commits. Each reader explains why.
//   - O5 The cursor covers a row durably before the row is handed over, and only the owner of the lease writes it.
//     That write also makes the row durable, even if its transaction did not wait for the disk.
//
// No state of a connection outlasts a transaction, so polling works behind PgBouncer.
package poll
