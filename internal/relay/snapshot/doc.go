// Package snapshot reads the outbox tables in place of the stream. It decides whether a relay begins with an
// initial snapshot, takes that snapshot, and is the PostgreSQL source of package backfill.
package snapshot
