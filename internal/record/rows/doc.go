// Package rows makes records of rows outside the stream: for the quarantine, previews, replays and comparisons with Kafka.
package rows
