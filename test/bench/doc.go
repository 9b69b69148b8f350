// Command bench measures walpost on servers that it starts, and prints Markdown tables:
//
//	go run ./test/bench -page -json FILE    # every figure of docs/benchmarks.md
//	go run ./test/bench -page -quick        # the same at tiny sizes, as a smoke test
//	go run ./test/bench -only single -repeat 5
//
// Flags select entries of the table in scenarios.go; -h lists them. Each scenario gets new servers, and returns
// sheets of figures and the floors that they must meet. Results are printed and stored after each scenario, and one
// that fails does not stop the others. The exit code is 1 after a failure or a missed floor, which includes
// a floor whose measurement is absent. Floors are for the full sizes, so they do not decide it when -quick is
// combined with -page or -baseline. The goal that is printed beside each floor decides nothing.
//
// # Floors and goals
//
// A floor judges the median of the rounds, and its limit has room for their spread. The headline's rate, polling's rate
// and the handover are paired: the baseline commit does the same work in each round, and the floor is for the ratio.
// That commit is built from the Git history; -other replaces it, and -quick without -page leaves it out.
//
// Absolute times and rates depend on the machine, so they are goals, which no value fails. So is the catch-up of -busy,
// a noisy ratio that is measured once. The main floors are:
//
//   - the backlog's rate, and with -only poll polling's: 0.9 of the baseline commit's
//   - the rate with a connector's file: 0.8 of the own configuration's, or 0.75 if expanded
//   - the wait in a handover: 1.5 times the baseline commit's
//   - round trips before the first event: 35, or 32 for a start with the own configuration
//   - from the insert to the effect: Debezium's time
//   - peak memory: 70 MB
//
// # Method
//
// Participants take turns in each round. Figures are medians; ratios are taken within a round, and have their range.
// A relay's CPU time is that of its whole process, and its memory is the peak of the resident set. Anonymous memory
// leaves out the binary's pages. walpost is built with the environment's settings; set CGO_ENABLED=0 to match the image.
//
// A result is marked as noisy if other visible processes and the hypervisor took more than 5% of the CPUs.
// After its builds, -page waits up to two minutes for a quiet machine. Two runs can still differ by more than
// a tenth, so judge a change with -other, which lets both builds take turns.
//
// # Backlogs
//
// The scenario single, with one row in each transaction, is the headline; backlog has 100, and big has one transaction.
// The same WAL is drained by walpost into Kafka (acks=all, one broker, 12 partitions), and by readers that publish nothing:
//
//   - pg_recvlogical to /dev/null
//   - a bulk reader that only counts rows (./discard -reader), with -tls=false also on a Unix socket
//   - the relay into a sink that discards (./discard)
//
// The limit is the round's fastest reader. All are clients of the replication protocol; SQL can read the WAL faster.
// pg_recvlogical alone would be too low: it keeps up with every message, so each travels in its own TCP segment, which
// costs the walsender CPU time. Ratios to the limit include the start of the process, because a relay has buffered
// many rows when its first record appears. Each drain is a first start, with a copy of the slot, no checkpoints and
// an empty topic.
//
// Debezium is compared by both relays' rates from the first record to the last, which leaves out Kafka Connect's start.
// Its memory depends on its heap, so -page runs it with the default of 2 GB and with 256 MB, and shows both rates.
//
// # Other scenarios
//
// -effect runs from the server's clock during the insert until package outboxkafka has durably committed the effect.
// Debezium is tuned for latency. One Connect worker serves all rounds, and both relays first warm the JVMs.
//
// -handover takes the longest time from a commit to the broker's append when the active relay gets SIGTERM or
// SIGKILL beside a standby, and when a running Connect worker restarts Debezium's task.
//
// -trips counts the round trips to PostgreSQL that come in sequence before a relay's first event. It times each case with
// a proxy that adds 20 ms and 60 ms, and divides the difference by 40 ms. The relay logs in as a superuser without a
// password; SCRAM would add two round trips to each login, and a TCP handshake one. A handover runs from SIGTERM for the
// active relay, and leaves out the standby's wait for its next check of the slot.
//
// -far puts a proxy that adds a round-trip time before each broker, or in the part postgres before PostgreSQL and
// its readers. Rates run from the first record, because a start takes many round trips. walpost is restarted for each
// measurement. Debezium's worker stays warm, so its memory is the peak so far.
//
// -busy needs pgbench, pg_stat_statements and 20 GB of disk. The relay's statements, WAL and CPU time in the server are
// counted by its role; a connection that closes within a window is not counted. The part large updates -big rows
// of 1 kB without pgbench, with streaming also at 0.3 and 3 times that size.
//
// -size counts the heap blocks that jobs of at most 100 rows visit, as a multiple of the table. Its floors are for
// a million rows or more, and 10 million need 6 GB in TMPDIR. The parts restart, snapshot, poll and marks publish one
// shared backlog, the first two with a kill after three quarters, and check the topic for missing and doubled events.
//
// -growth runs each job at a usual size and at ten times that, in a new database for each size. It counts the CPU time of
// walpost and of its PostgreSQL backends, but not Kafka's, so other work on the machine changes its figures little. A job is
// stopped after 60 s of that time. -only selects the sizes that vary, and -jobs the jobs; those that others build on always run.
//
// -application and -workers measure the library, without a relay or TLS. -packages compares each language's
// package with hand-written code, as docs/benchmarks.md describes. That code is in testdata and in deposits.
//
// # Optimizations that do not help
//
//   - Profile-guided builds: most time goes to system calls, copies and checksums.
//   - Smaller requests, or more frequent garbage collection: most of the resident memory is the binary.
//   - Pausing between reads: the kernel still wakes the poller for each packet, unless SO_RCVLOWAT is raised.
package main
