// Package relay runs the loop: stream → decode → map → route → deliver, and the
// acknowledgements back: sink → tracker → confirm. It ties the packages slot,
// decoder, event, route, sink and checkpoint together. The public ones (slot,
// decoder, sink, checkpoint) do not import each other.
//
// A relay is made of parts, each with its own state. parts.go shows which one uses which:
//
//   - pump makes records of the stream's changes, and gives them to the sink.
//   - confirmer decides what is confirmed to PostgreSQL.
//   - recovery writes the checkpoint, and uses the one that the last relay has left.
//   - quarantine sets events aside, and publishes them later.
//   - publication notices where the publication has left rows out.
//   - gaps has the open gaps, and refills decides when they are filled.
//   - copyCheck keeps the relay of a copy from publishing.
//   - status and backlog collect what Snapshot shows.
//
// The goroutines of a running relay:
//
//  1. pump (pump.go): reads the stream, decodes, maps, routes and submits. One
//     goroutine, so that order is kept by construction, and no queue between
//     the socket and the sink. When the sink is full it blocks, the server's
//     send blocks, and that is the back-pressure.
//  2. status (package slot): tells the server that we are alive and what it may
//     forget, also while the pump is blocked.
//  3. senders, retries and metadata (package sink), which also call acked.
//  4. monitor (package slot): looks at the slot and the publication through an
//     ordinary connection.
//  5. checkpoints (recovery.go, save.go): writes what the next relay needs, once a second while
//     events flow. It also reads and writes the gaps.
//  6. quarantine (release.go): publishes events from quarantine when it is time.
//  7. two comparisons after a start: which events only Kafka has (kafkaonly.go), and
//     whether an operator has advanced the slot (advancedslot.go).
//  8. Run itself: opens sessions, decides what an error means, drains.
//
// Two contexts stop them. Intake ends first: no further transaction is begun,
// the one under way is finished, everything pending is delivered, the last
// position is confirmed. Delivery ends when that is done, when the drain timeout
// has passed, or at a second signal.
//
// docs/architecture.md has the invariants I1 to I11 of walpost. How this package keeps
// its part of them:
//
//   - I1, I4 The tracker gets everything in the order of the stream, and only its mark is
//     confirmed: by confirmer.confirm while the relay runs, and by recovery.finish at its end,
//     the last time as the mark less 3 (ending.go). A session begins with the position up
//     to which everything is known to be delivered (resume.go), and package slot confirms
//     that.
//   - I3 The relay holds at the first message that cannot be decoded. Events that cannot
//     be mapped or routed are set aside, or it holds at them, too.
//   - I6 The loss of the slot ends the relay, with an error that says what to do.
//   - I7 Nothing is buffered here: the sink has the limit.
//
// Reconnects inside one process skip what is already in flight, by position
// (commit LSN, ordinal). A new process first makes sure that no predecessor can
// write any more, reads from Kafka what the last one delivered, and has that
// acknowledged without sending it (predecessor.go); where it may not, what was in
// flight is published again with the same bytes and ids.
package relay
