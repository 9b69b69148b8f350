// Package stored encodes and decodes the structured strings in walpost's own tables. No other package
// parses one, in Go or in SQL.
//
// Every later release must read what an earlier one wrote, so the formats never change.
//
//	column                                    type
//	checkpoint.tables, gap.tables             Table
//	checkpoint.recent, gap.recent             LastTransaction, LastRow, GapFlags
//	checkpoint.in_vain                        Unavailable
//	checkpoint.producers                      Producer
//	checkpoint.counted_in, gap.counted_in     StatsPeriod
//	checkpoint.publication                    DecodeMark, RewrittenPartition
//	checkpoint_offset.topic_id                TopicID
//	gap.reason                                GapKind
//	gap.detail, problem, closed_because       GapDetail, GapProblem, BackfillSummary, GivenUp
//	quarantine.detail                         QuarantineDetail
//	slot, in every table                      Share
//
// A function whose name ends in SQL returns an SQL expression that does the same in a statement. Its
// arguments are SQL expressions too, never values.
package stored
