// Package quarantine is walpost's dead-letter store. It keeps events that Kafka refuses or that yield no record, and
// publishes them in order once the cause is fixed. Later events of the same group, which is a key or a whole topic,
// wait with them. The SQL is in package checkpoint, and package sink blocks the groups.
//
// # Owners
//
// Each term of the relay has a Keeper, which consists of four owners. They reach the relay only through Term.
//
//   - The Starter reconciles the store with Kafka before the pump runs, and fills the Index.
//   - The Index tells the pump which events the quarantine already knows. Only the pump uses it.
//   - The Writer stores the events that the sink hands over.
//   - The Releaser runs on its own goroutine. Its schedule finds the due groups, and its publisher sends their entries.
//
// The owners share the release in flight, and a few small types that are safe for concurrent use: capacity, arrivals
// and Census. The Census outlives the terms, and has the only lock.
//
// # The life of an entry
//
//  1. Writer.Keep stores an event as an open entry. Only then may the slot pass the event (I1).
//  2. The entry becomes due after a delay, when its topic or partition is back, or at an operator's request. An
//     operator can also replace or discard it. The relay, replay and verify look that up in Decisions.
//  3. The store marks the entry as being released, and the publisher sends its record.
//  4. If Kafka accepts the record, the entry is marked as published. Otherwise Writer.Keep stores the new reason.
//  5. When a group has no open entry left, the Releaser unblocks it.
//
// If the relay is killed between steps 3 and 4, reconcile decides in the next term whether the entry was published.
package quarantine
