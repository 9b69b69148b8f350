// Package readers relates the slots and polling cursors that read the same outbox tables.
//
// Two readers are peers if they publish to the same topics of the same Kafka cluster, as during a change of the source or
// of the slot's name. A relay counts its peers' records as delivered. A reader can be dropped once it has published
// everything before a peer's [Start]. Cursors with marks or shares take no part in this.
package readers
