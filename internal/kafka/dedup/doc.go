// Package dedup answers whether Kafka already has an event.
//
// After a restart PostgreSQL resends every event since the checkpoint, and an earlier relay may have
// delivered some of them. The deduplication scan reads the partitions from the checkpoint's offsets
// into an [Index] of digests. A [Matcher] then decides for each resent event whether it must be sent.
package dedup
