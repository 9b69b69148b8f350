// Package stored encodes and decodes the structured strings in walpost's own tables. No other package
// parses one, in Go or in SQL. A format changes only with a migration.
//
//	tables                                 Table
//	counted_in                             StatsPeriod
//	parts                                  PartitionsSQL
//	slot                                   Source
//	checkpoint.in_vain                     InVain
//	checkpoint.producers                   Producer, WithInFlight
//	checkpoint.publication                 MarkTablesSQL, RewrittenPartition
//	checkpoint.snapshot_progress           SnapshotProgress
//	checkpoint.topic                       Templates, Routing
//	checkpoint_offset.topic_id             TopicID
//	gap.reason                             GapKind
//	quarantine.committed_at, ordinal       CommitTime, UnplacedOrdinal
//	replay.at_place                        OrderName
//	the comment of walpost.checkpoint      VersionComment
//
// A column that holds one JSON document is decoded by encoding/json, into a struct of the package that writes it.
// Failure and LastRow are here because several packages write them.
//
// A function whose name ends in SQL returns a part of a statement. Its arguments are SQL expressions, never values.
// The package has no connection, and imports only from internal/base.
package stored
