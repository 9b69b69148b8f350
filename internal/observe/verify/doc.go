// Package verify compares what was committed to the outbox tables with what is in Kafka.
//
// Both sides are read once. Of each row and each record a small entry of fixed size is kept,
// with hashes of the event's id, key and value, and its place. A sorter (sorter.go) orders the
// entries, on disk where they are many, so that memory does not grow with them. In the order of
// the ids the two sides are then compared (join.go), and in the order of the keys the events of
// each aggregate. What differs is few, and is looked at again by its place before it is
// reported (examine.go): then its id is known, and whether an operator has decided on it.
//
// Headers are not compared. A further record of an event has to have the key and the value of its row (copies.go).
//
// Where an operator has changed an event in quarantine, its row stands for what was published: the
// quarantine's entries come between those of the rows.
//
// What is missing may have been there, and Kafka has removed it. That counts only on proof: the event is older than the
// topic keeps records, or a compacted topic has a newer one of its key (compacted.go).
//
// A window in time has no sharp edges: a row tells when its transaction began, a record when
// that was committed. So both sides are read a little beyond the window, and an event counts
// when its own side has it inside.
//
// Rows that cleanup has deleted are compared by the ledger (package retention): how many, and
// the sum of the hashes of their ids. Where that cannot tell, it is a finding: Unproven.
//
// Consumer (consumer.go) makes the next step of the proof: from the topics to the tables of a consumer.
//
// The ledger has only ids, so keys and payloads of deleted rows are not compared. It has one line
// per hour for version 7 UUIDs and one for all other ids, which only a window that covers all of
// them can prove. Order comes from a sequence column, or from the header aggregate_version for
// deleted rows. It is not compared without either, across tables, or after a sequence restart.
//
// A wrong record counts as repaired only by a replay that the database has recorded, because
// anyone who can write to the topic can forge the header walpost-replay.
//
// The fingerprint of a day is a sum of id hashes, not a signature. A row counts by its write time
// and a deleted row by the time in its UUID, so cleanup can move an event across midnight. --daily
// therefore rechecks the neighbors of an unproven day whose count has dropped. A day is not
// proven while one of its transactions is open or one of its events is quarantined.
package verify
