// Package streaming lets the relay use pgoutput's protocol 2, in which PostgreSQL sends a large transaction in blocks
// while it is still open, instead of spilling it to disk. The blocks of a transaction on other tables are empty.
//
// An Assembler turns the blocks back into the messages of protocol 1, so that nothing above the replication stream knows
// of them. It accepts only plain cases, because the server can omit the abort of a subtransaction, and can decode with
// an outdated catalog after one (see bugs.md). Anything else is a FallbackError: the transaction has
// not been confirmed, and the next session reads it with protocol 1. A Policy decides when to stream again.
package streaming
