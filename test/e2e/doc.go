// Package e2e runs the real binary between a real PostgreSQL and a real Kafka.
//
// Most tests use two fixtures. An outbox is a database with an outbox table, a publication, a slot and a topic
// prefix. A relay is a running "walpost run".
//
//	o := newOutbox(t, kafkaMajor)
//	o.createTopic("order")
//	r := o.start()
//	o.insertMany("order", 1, 100, 7)
//	o.awaitConfirmed()
//	o.noRepeats("order", 100)
//	r.stop()
//
// A test begins with tier.Long, unless tier1_test.go lists it.
//
// # Shared helpers
//
// A helper that only one file uses stays in that file. The others are in the file of their subject:
//
//	outbox_test.go              the outbox and its variants: newOutbox, bareOutbox, privateOutbox, newPolledOutbox
//	relay_test.go               starting, observing and stopping a relay: start, awaitReady, metric, kill, failpoints
//	event_helpers_test.go       writing events and checking records: insertMany, startLoad, awaitCount, noRepeats
//	command_helpers_test.go     running commands and parsing their output: run, must, says, verify, planCleanup
//	pg_helpers_test.go          SQL, roles, proxies and dumps: query, statements, asRole, viaProxy, restore, onMajors
//	slot_helpers_test.go        slots, cursors and WAL positions: awaitConfirmed, dropSlot, holdSlot, walNow
//	standby_helpers_test.go     standbys and failovers: standbyOf, failOver, viaHosts
//	kafka_helpers_test.go       brokers, topics and ACLs: privateKafka, createTopic, alterTopic, produce, allow
//	gap_helpers_test.go         gaps and their recovery: publishTen, wantGap, recoverAlone, awaitClosed
//	quarantine_helpers_test.go  the quarantine: refusingLarge, awaitQuarantined, retryAll
//	debezium_helpers_test.go    connectors and their tables: connectorFiles, runDebezium, debeziumTable
//	tenant_helpers_test.go      an outbox table in each schema: newTenants
//	token_service_test.go       a token service for logins: newTokenService
//	browser_test.go             the status page in a browser: inBrowser
//	main_test.go                the binary under test, and small utilities
//
// The servers come from package testkit.
package e2e
