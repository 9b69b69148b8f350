// Package verify compares what was committed to the outbox tables with what is in Kafka.
//
// # Stages
//
// Run (verify.go) leads through four stages.
//
//  1. read returns the inventory (inventory.go). It reduces each row (rowset.go) and each record (recordset.go) to an
//     entry of fixed size, with hashes of the id, key and value. A sorter spills entries to disk, which bounds memory.
//  2. join merges both sides by id (join.go, matcher.go). It counts what matches, and yields the rest as suspects.
//  3. A gatherer fetches the suspects again in bounded batches, and returns the evidence on each (evidence.go): its
//     id, what an operator decided, and what its topic retains.
//  4. judgeRow and judgeRecord turn evidence into a verdict (judge.go). They are pure. examine.go applies the
//     verdicts to a tally, which becomes the Report.
//
// A window has no sharp edges: a row has the time at which its transaction began, and a record that of the commit. So
// both sides are read with a margin, and an event counts if its own side has it in the window. A long transaction, a
// lagging relay or a wrong clock can exceed the margin. If records are lacking, Run therefore reads the topics after
// the window, and then before it. Each time it makes another pass, with a new tally and new suspects.
//
// After the last pass, conclude checks the order of each key's events (order.go), and examines the suspect records. It
// compares the rows that cleanup has deleted by their number and the hashes of their ids (ledger.go).
//
// With Options.Partition, Run keeps only the records with the rows' ids, and returns after the last pass.
//
// Consumer (consumer.go) checks the next hop, from the topics to a consumer's tables.
//
// # What is proven
//
// Every record of an event must have the key and value of its row, or of what an operator published from quarantine
// instead. Headers are not compared. A missing record counts as removed by Kafka only if it is older than the topic's
// retention, or if a compacted topic has a newer one of its key (compacted.go). What cannot be decided is Unproven.
// A value with another schema id than its row gets may be only counted (schemarule.go).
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
