// Package continuity decides whether the relay continues where it left off: with the same server, the
// same slot and the same Kafka. Its detectors are pure functions that return a gap, a range of events
// that may be missing from Kafka. reasons.go lists the kinds of gaps. The Book is the only place where the relay records gaps (I9).
package continuity
