// Package dedup answers whether Kafka already has an event.
//
// After a restart PostgreSQL resends every event since the checkpoint, and an earlier relay may have
// delivered some of them. The deduplication scan ([Survey.ScanTail]) reads the partitions from the
// checkpoint's offsets into an [Index] of digests. A [Matcher] then decides for each resent event
// whether it must be sent. Two invariants hold:
//
//   - I10: the scan never stops delivery. A [Survey] skips the partitions that stay unavailable for
//     longer than its [Budget], and reports them as [Skipped].
//   - I11: a record counts as delivered only if this installation wrote it, or if its [Content] is the same.
//
// Commands use a [Reader] without a producer: [Reader.Scan] reads whole topics, and [Reader.Find] counts given events.
package dedup
