// Package contract holds the oracle for docs/contract.md: it runs a writer and a
// consumer in any language, as command lines, between a real PostgreSQL, the real
// walpost and a real Kafka, does to them what production does, and says whether
// every committed event has had its effect exactly once.
//
// # What an example is
//
// A command line RUN with DATABASE_URL (postgres://user@host:port/db?sslmode=disable,
// perhaps with a password), KAFKA_BROKERS (host:port), TOPIC and CONSUMER (the
// name in the consumer's tables, and the group's id) in its
// environment. The tables of the outbox and of the consumer are there, and
//
//	account      (id text primary key, balance bigint not null default 0, version bigint not null default 0)
//	account_view (id text primary key, balance bigint not null, events bigint not null)
//
// with the accounts acct-0 to acct-6.
//
// RUN write N START: for each i from START to START+N-1 one transaction, which
// updates the account acct-(i mod 7) with balance+1 and version+1 and then inserts
// one event with that version into outbox_events: aggregate type account, event
// type Deposited, payload {"amount":1,"n":i}, an id of UUID version 7. Where
// i mod 10 is 9 the transaction is rolled back after the insert. Exit code 0. Its role owns nothing,
// and has on the outbox only what "walpost init --grant-writer" grants.
//
// RUN consume: reads TOPIC from the group's committed offset, or from its start, until
// SIGTERM, and then ends with exit code 0. Each record is one transaction: what
// receive_record gives for it, and for each row with the outcome apply and the type Deposited or none, the effect,
//
//	insert into account_view (id, balance, events) values (id, amount, 1)
//	on conflict (id) do update set balance = balance + amount, events = events + 1
//
// Then the record's offset is committed. It parks an event after two or three failures of any kind.
// While the database refuses that, it logs the error and tries the same record again. It logs the events
// that are skipped (stale) or wait (gap), and retries the due ones every few seconds.
// Every SWEEP_SECONDS (3600 by default, 0 for never) it sweeps the ids older than 30 days.
// Other types have no effect, and a deposit whose schema version is not 1 fails.
// An event also fails if its handler catches a statement's error or violates a deferred constraint.
// It waits for a missing topic without creating it, and skips a tombstone that has no id.
// At any other record that is not an event, it prints topic, partition and offset, and exits with 1.
//
// An example that uses a package, which is Go's outboxkafka, the Python package or the Spring starter, also keeps a bookmark.
// It applies the events again whose effects a restore has lost, unless an operator has set the group's offset. It leaves an
// event to the instances that have a handler for its type. If its group begins after the topic's start, it stops
// at its first versioned event. BATCH (1 by default) is the size of its batches. If METRICS_PORT is set,
// it serves its metrics there on 127.0.0.1, under /metrics or, with Spring, /actuator/prometheus.
package contract
