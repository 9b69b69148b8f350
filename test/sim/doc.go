// Package sim plays thousands of fault schedules against the real relay in the
// seconds of a test run: the relay of internal/relay with the sink and the
// tracker that are shipped, between a PostgreSQL and a Kafka that exist in memory
// only, in the virtual time of testing/synctest.
//
//	go test ./test/sim                                          # what CI runs
//	go test ./test/sim -run Schedules -sim.schedules 50000      # more of it
//	go test ./test/sim -run Schedules -sim.seed 7 -sim.schedules 1 -v
//	go test ./test/sim -run Incidents -sim.seed 7 -sim.schedules 1 -v -sim.log
//
// # What is real and what is not
//
// PostgreSQL is simulated behind relay.Stream, relay.Store and relay.Monitor
// (postgres.go, session.go, store.go, wal.go): committed transactions in a WAL,
// as pgoutput messages; a slot whose position is saved now and then and goes back
// in a crash; a walsender that begins at the newer of the slot's position and the
// one asked for, sends keepalives also inside transactions and with older
// positions first, and whose fast shutdown waits for the client; checkpoint
// tables that are durable when a statement has ended, and that one owner at a
// time may write.
//
// The quarantine is a table of that database, with the rules of checkpoint's statements
// (quarantine.go). TestRefusals refuses events and whole topics, tries them again as an
// operator does, and kills the relay at every moment at which an event is stored,
// confirmed or released (trap.go).
//
// TestIncidents adds what leaves a gap (incidents.go): a slot that is dropped, invalidated or
// advanced, pg_upgrade, four kinds of restore and failover, a recreated topic, another Kafka
// cluster, and deleted rows. Operators recover, give up, discard and replace (operator.go).
// The outbox table is the events of the WAL (database.go); what the relay asks about it is
// scripted, not modelled (snapshot.go). Only options.go and snapshot.go build what package
// relay is given. TestStoreContract makes the same calls to the simulated store and to
// checkpoint.Store on PostgreSQL. The steps avoid the faults that openfaults.go lists, and
// TestOpenFaults shows each of them.
//
// TestFar adds a network delay and bursts of events, so that partitions have several batches in flight
// when a batch is refused, a leader changes or a producer expires (far.go).
//
// TestBacklog interrupts the relay twice in a backlog that exceeds a small limit of the deduplication scan, and checks
// at each save that no offset has passed an event which comes again (backlog.go). TestSnapshot does the same in an
// initial snapshot (drawsnapshot.go).
//
// TestPolling replaces the slot by a cursor (cursor.go). As in package poll, it is durable and leased,
// windows give the rows their positions, and each row is a transaction of its own. The relay has the
// options of relay.Options.UseCursor. The faults are the same, except those of a slot and restores.
//
// Kafka is simulated below the sink's dialer (cluster.go, broker.go, produce.go,
// partition.go, coordinator.go): brokers that speak the wire protocol, so the
// client library and its connection pool are real. A partition keeps producer
// epochs and the last five batches of each, as was measured at a real broker, and only the last batch when its leader restarts.
// Taking a transactional id over does not fence the old relay yet: the new one's first batch in a
// partition does. What is above the high watermark may be lost with the leader. The fake broker of
// franz-go was not used: it fences at once and knows no replication, so that the relay's own fence
// would never be put to the test.
//
// # What is checked
//
// All the time: nothing is confirmed, saved as a position or used as a start
// before every event that commits below it is in Kafka where no leader change can
// lose it (I1); no position that the server did not send, or that lies beyond its
// WAL (I4); no start of a commit record; acks=all and a producer id in every
// batch; exact offsets are exact, and the slot passes no event beyond them (I12, I13); a fast shutdown does not wait for a relay that can be heard. In the end,
// when the faults are over: everything delivered and confirmed, also what others
// wrote meanwhile (I4); nothing that was not committed; the same key, topic and
// bytes in every copy (I8); first copies of a key in commit order, also when the
// topic grew (I2); and no second copies, unless the plan takes one of the
// protections away (the store, its tables, the right to the transactional id, the
// right to read). A predecessor's late copies are allowed and counted, and so are the repeats that
// follow from them (late.go). A key's newest event is its last record; without a fence, only a
// request that a relay sent before it noticed the loss of its stream may follow it.
//
// After incidents: each committed event is in Kafka, in quarantine, discarded, or in a gap
// that is open or given up, before an operator touches a gap and afterwards (I9); the relay that
// streams is not ready while a gap is open; "walpost recover" closes a gap wherever the delete
// counter is intact; no gap is noted without an incident; and a discarded or replaced event is not
// published as it was. Each key ends with its newest event. fate.go has the exceptions that
// docs/reference/limits.md makes, and summary.go counts them.
//
// # What a seed decides
//
// A plan is drawn from a seed and from nothing else: transactions, faults, their
// times, sizes and protections. Faults act by time and by kind of request, never
// by a draw per request. So the same seed gives the same plan on every machine.
// The run of a plan is not the same to the byte: virtual time makes the clock
// exact, but which of two goroutines goes first in the same instant, the choices
// of select and of map iteration, and the jitter of back-offs are Go's. Most seeds
// that fail do so every time; some need a few tries, which is why the shrinker
// tries each smaller plan several times. A failing seed is printed with the
// smallest plan that breaks the same rule, and with the history of the event. A
// panic of the product, or a hang, ends the test binary without a word about the
// seed; -sim.say names each before it is played.
//
// # What it does not do
//
// It does not run package slot's protocol code, the SQL of checkpoint and poll, TLS or
// SASL, and it believes its own model of the servers: test/chaos does the same
// with real ones. It has no dump and restore, no change of the publication, no transaction
// that stays open, no retention in Kafka, and no polling with marks or shares.
package sim
