// Package quarantine is walpost's dead-letter store. It keeps events that Kafka refuses or that yield no
// record, and publishes them in order once the cause is fixed. The SQL is in package checkpoint, and package
// sink blocks the keys and topics.
//
// Each term of the relay has a Keeper, which reaches the relay only through Term:
//
//   - Prepare and Begin compare the store with Kafka when the term starts (start.go). After a restore of the
//     database they also repair what it has lost (restore.go, overtaken.go, replaced.go). Around a backfill they
//     recognize the rows of a repaired table (repaired.go).
//   - The sink calls Keep (keep.go, unasked.go). The pump stores large rows in pieces first (large.go).
//   - ReleaseDue finds what can be retried (schedule.go, unavailable.go, losttopics.go), and publishes it
//     (release.go, publish.go).
//   - A Census counts the events across terms (census.go).
//
// The relay, replay and verify share the stored form of a row (row.go) and the lookup of operators'
// decisions (decisions.go).
package quarantine
