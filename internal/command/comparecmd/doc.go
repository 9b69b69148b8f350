// Package comparecmd implements "walpost debezium compare". It reads a temporary copy of Debezium's slot, builds
// walpost's records, and looks for each among Debezium's. It writes nothing to PostgreSQL, Kafka or a schema registry.
//
// The work goes in rounds: fill a bounded window with events, note what Debezium has confirmed, read the topics, and
// judge. Debezium's records are never kept. Each partition is in commit order, so the next round continues after the
// last record that was paired.
package comparecmd
