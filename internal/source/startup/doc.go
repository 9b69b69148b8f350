// Package startup prepares a relay's sessions: it upgrades walpost's tables, and checks what earlier relays and other
// readers of the outbox have left.
package startup
