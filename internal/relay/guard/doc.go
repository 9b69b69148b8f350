// Package guard tells how long it takes until the WAL that a slot holds back becomes a danger,
// and whose fault it is.
//
// Judge is a pure function from what PostgreSQL shows to a Verdict. There are two limits: the
// server's max_slot_wal_keep_size, beyond which the slot is lost, and a budget of ours for
// servers that have none, where the disk fills up instead. A time alone says little: with 10 GB
// allowed and 5 MB/s written, a healthy server is always half an hour away from the limit. So a
// Stage needs a time and a share of the limit, or a large share.
//
// Only where the slot itself lags can anything be done to it. Else the verdict names who
// holds the WAL: a transaction, another slot, the archiver, or wal_keep_size. The budget counts
// their WAL as well, because the disk does.
//
// Only PlanRelease and Plan.Release, for guard.on_critical: release, lead to a change of the slot.
//
// A release is refused if the table is empty, or rows or partitions were removed since the last
// checkpoint. The server's statistics count deletions up to 11 seconds late (later on PostgreSQL 14,
// while the deleting session is idle), so rows deleted just before or after a release are lost.
package guard
