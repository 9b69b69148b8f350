// Package quarantinecmd implements "walpost quarantine". The commands only change rows of walpost.quarantine; a relay
// publishes the events, and retry and replace wait for it.
package quarantinecmd
