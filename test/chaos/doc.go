// Chaos runs the real relay between real servers, breaks everything that can
// break, and judges what arrived.
//
//	go run ./test/chaos -rounds 20 -seed 1
//
// A round is one fault drawn from the seed, or two at the same time, while
// writers go on; then the relay has to catch up. Every few rounds, and at the
// end, the writers stop, the slot must confirm everything, and the judge
// compares PostgreSQL with Kafka: no event is missing, repeated, reordered
// within its key or in two partitions, and no record is there that was never
// committed. The truth comes from a slot of the judge's own, so it has commit
// order and LSNs that the relay had no hand in.
//
// A predecessor can write to a partition until its successor has. The judge allows and counts the repeats that follow
// from that, by each record's producer epoch and the scanned offsets in the relays' logs (late.go). It still demands
// that such repeats run up to the key's newest event, before any new one follows.
//
// A restore or a promotion begins an era: positions of two eras cannot be compared,
// and events can be gone from the database that Kafka has. The judge reads its slot
// to the end before it happens, and takes what the tables have afterwards for the
// truth. Events that only Kafka has are no fault.
//
// An event may be missing only where walpost says so: a row of walpost.gap covers it,
// /readyz does not answer 200, and "walpost status" does not end with 0 (I9). The
// bench then gives the gap up, and all must be green again. After faults that need an
// operator, it also does what the relay's messages ask for, and no more.
//
// An event that Kafka refuses is in walpost.quarantine instead (I1). The judge counts the
// two together: each event is in one of them, once, and in the form that an operator has
// given it there. Before it looks for the last time, everything is released.
//
// Between relay and server sits a recorder that reads the replication protocol.
// It checks I5 on every status update, and that every position confirmed is one
// that the server has given out. A sampler notes what was confirmed, then how far
// Kafka's partitions reach: an event below the first that lies above the second
// was confirmed before Kafka had it (I1, I4).
//
// With -source poll the relay asks the table, and has no slot. The judge is the same. Half of the writers do not wait
// for the disk then: what a crash takes back must not be in Kafka. What is confirmed is told by the relay's cursor.
// With -shares the table has marks, and these tell it.
//
// An even seed turns streaming on and sets logical_decoding_work_mem to 64kB, so that PostgreSQL streams many transactions
// before their commit. -work-mem overrides the size. Each verdict reports how many streamed transactions reached the relay.
//
// What a seed fixes is the schedule, not the moment at which a process is hit:
// a failure comes with the history of the event instead of a promise that the
// same seed fails again. The schedule is then run again with rounds and faults
// left out, and the shortest one that fails is printed as a command.
//
// With -changes, people change the installation instead: see [github.com/walpost/walpost/test/chaos/changes].
//
// # Long runs
//
// "-faults help" lists the faults. Rounds mostly wait, so split a long run into parts,
// each with its own servers. The load does not adapt to a slow machine: lower it with
// -writers and -large-every.
//
//	for after in 0 50 100 150; do
//		go run ./test/chaos -seed 1 -pg 18 -after $after -rounds $((after + 50)) \
//			-writers 2 -large-every 10m -judge-every 25 -shrink 0 -patience 10m &
//	done
//
// To check that a fault can detect a bug, run it against a binary that has the bug:
//
//	go run ./test/chaos -schedule 1:nothing,2:pg-clone -shrink 0 -patience 1m -walpost PATH
//
// The judge does not excuse every known limit. With -brokers 3, a relay that starts while
// two brokers are down continues without the fence, and a resulting duplicate fails the run.
package main
