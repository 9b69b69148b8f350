// Package overwrite fills memory that its owner does not use any more, in builds with
// the tag "overwrite". A test then fails when other code still reads that memory:
//
//	go test -tags overwrite ./sink/ ./slot/... ./decoder/ ./internal/relay/ ./test/sim/
//
// The relay copies an event as few times as possible, and all its buffers are used again.
// The files that own the buffers say at the top how long each one is valid:
//
//	slot/stream.go    a message, until the next Receive
//	sink/queue.go     a queued record, until its batch is settled
//	sink/sender.go    the bytes of a request, until its answer or for ever
//
// Without the tag, Freed is an empty function that the compiler removes.
package overwrite
