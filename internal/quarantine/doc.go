// Package quarantine knows how events are stored in walpost's dead-letter store, and what operators have
// decided on them. The relay, replay and verify share its lookup of decisions.
package quarantine
