// Package comparecmd implements "walpost debezium compare" and "walpost compare". It reads a temporary slot, builds
// walpost's records, and looks for each among those of the running relay. It writes nothing to PostgreSQL, Kafka or a
// schema registry.
//
// The work goes in rounds: fill a bounded window with events, read the topics, and judge. The other relay's records are
// never kept. Debezium publishes in commit order and confirms its position, so the next round continues after the last
// record that was paired. A hand-written relay does neither, and its rules are in the files named own*.go. Debezium's are in debezium.go and matcher.go.
package comparecmd
