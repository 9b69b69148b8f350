// Package relay runs the loop: stream → decode → map → route → deliver, and the acknowledgements back:
// sink → tracker → confirm. It joins the packages slot, decoder, sink and checkpoint, which do not
// import each other.
//
// State has one of three lifetimes, and none is reset by hand:
//
//   - The instance (parts.go): the sink, the monitor, the gap book, status, and the confirmer and checkpointer
//     of package progress.
//   - A term (term.go): one claim of the checkpoint, one fence, one deduplication scan. It owns the tracker,
//     the pump and its view of the quarantine. An initial snapshot and each backfill have a term of their own.
//   - A session (session.go): one replication connection. A term outlives a reconnect, and its pump skips
//     what it has already submitted.
//
// Only the supervisor (supervisor.go) begins and ends terms. A term ends when nothing is in flight, with an
// outcome that lists what the next one inherits.
//
// The goroutines of a running relay:
//
//  1. The supervisor opens sessions, decides what an error means, and drains.
//  2. The pump (pump.go) reads the stream, decodes, builds and submits. One goroutine keeps the order, and no
//     queue lies between the socket and the sink: a full sink blocks the pump, and with it the server.
//  3. The stream's status sender (package slot) tells the server what it may forget, also while the pump is blocked.
//  4. The sink's senders, which call term.acked.
//  5. The monitor (package slot) watches the slot and the publication.
//  6. The chores (chores.go) write the checkpoint and the gaps, schedule backfills, and run most checks of package audit.
//  7. The releaser (quarantine.go) publishes events from quarantine; package quarantine does the work.
//  8. Two comparisons of package audit after a start: which events only Kafka has (kafkaonly.go), and whether an operator
//     has advanced the slot (advancedslot.go).
//
// A topic that has lost records waits for their backfill (lostwait.go).
//
// Two contexts stop them. Intake ends first: the transaction under way is finished, everything pending is
// delivered, and the last position is confirmed. Delivery ends after that, after the drain timeout, or at
// a second signal.
//
// docs/architecture.md lists the invariants I1 to I13, and where each is kept.
package relay
