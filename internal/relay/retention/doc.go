// Package retention deletes rows of the outbox tables that are published and older than they
// are kept.
//
// What may go is decided in one place, rule.go: the rows of transactions that every relay of
// the table has published, and every other reader of the database has confirmed. Transaction ids
// tell that, and not times. A time only says which of these rows are old enough.
//
// Never deleted are rows that are not published, that may be missing in Kafka (an open gap),
// that are in quarantine, or on which an operator has set a hold, or that do not meet the retention
// condition. The newest published row of a table stays, too: when a slot is lost,
// it proves that nothing after it was deleted
// (tablescan.Snapshot.Kept), and the relay can fill the gap by itself.
//
// A Sweeper walks through the heap in small pieces, each a short transaction, and rests longer
// than it works. One process at a time does so. Each piece also writes the ledger
// (walpost.cleaned), so that "walpost verify" still knows what was committed. A Schedule limits
// later sweeps to the ranges of blocks that are due.
//
// Age cannot tell what is published, because a long transaction commits rows that are already old.
// With two relays of one table, rows stay until both have published them. A relay whose slot is
// gone keeps no rows, unless it still owes its initial snapshot, or publishes to another Kafka
// cluster and its slot was not dropped with "walpost slot drop".
//
// The table may have the last copy of a deleted topic's events, so a missing topic stops all
// deletion (missing.go). A topic without any ACL counts as missing: Kafka does not reveal whether
// it exists. Rows are unprotected until the relay notices, if the topic is recreated before its
// events are quarantined, and if "walpost cleanup" has neither a relay nor kafka.brokers to ask.
package retention
