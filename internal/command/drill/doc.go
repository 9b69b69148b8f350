// Package drill injects faults into a walpost of its own and says what held.
//
// A drill makes everything it needs under one random name: a schema
// walpost_drill_<random>, a publication and a slot of that name, a topic
// walpost.drill.<random> and consumer groups of that name. It runs the relay and
// the service as child processes, which end with it, injects its fault, and
// compares table, topic and side effects. Then it removes all of it, also after
// a failure or a cancelled context. It touches no other names, so a drill may run on
// a shared server.
//
// Broker faults are made by a proxy in this process that the relay child dials
// for every broker. It understands no Kafka: it only holds back what the brokers
// answer, and so works with TLS and SASL, too.
//
// It does not make walpost's own tables, which all relays of a database share. Without
// them, the drill's relay may publish events twice after a kill. The drill counts these,
// and the consumer recognises them. If the tables are there, the drill's rows are
// deleted at the end. It does not stop or start any server.
//
// The quarantine drill needs those tables, and the ACL to alter its topic's configuration. With
// source poll, a drill needs no REPLICATION, but the role that ran "walpost init --source poll":
// it adds a cursor to walpost.poll_cursor.
package drill
