// Package start does what Debezium's connector does when it starts: it finds
// the tables that the connector's lists of regular expressions select, and makes
// the publication and, without a snapshot, the slot.
//
// It creates what is missing and adds tables that a publication lacks, also for a
// running relay (see Selector); it never removes anything. It refuses a table that
// is no outbox if its rows would reach the router: they would stop it.
//
// It does not read rows: tablescan.Snapshot does that, before the stream.
package start
