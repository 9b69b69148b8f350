// Package decoder turns the bytes of pgoutput, protocol version 1, into the
// changes of committed transactions.
//
// This package is a part of the relay. Applications that write or consume events need
// [github.com/walpost/walpost/outbox] instead.
//
// With version 1 the server sends a transaction only once it has committed, and
// Begin already holds its commit LSN and commit time. So every change leaves
// with its transaction's header as soon as its bytes are there, and a
// transaction of any size needs no buffer here. Rolled-back savepoints never
// arrive.
//
// What it promises (docs/architecture.md has the invariants I1 to I13):
//
//   - Changes come in commit order and, inside a transaction, in statement
//     order, each with an ordinal that is the same on every replay (I2).
//   - A message that is unknown, truncated, too long or out of place is a
//     *DecodeError, and the decoder then refuses everything until Reset (I3).
//   - No length or count from the wire sizes an allocation before the bytes
//     that it speaks of were seen to be there, and a row costs no allocation at
//     all (I7).
//   - Values are the server's bytes, not a copy and not a conversion (I8).
//
// DecodeLong is for a very large row: it reads from a Reader, and keeps only the short values.
// Apart from that, the package does no I/O, reads no clock and logs nothing. It does not know
// which tables matter, what a column means, or what may be confirmed.
package decoder
