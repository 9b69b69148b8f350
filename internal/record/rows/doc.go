// Package rows says which tables are the outbox, finds events in them by id, and makes records of rows outside
// the stream: for the quarantine, previews, replays and comparisons with Kafka.
package rows
