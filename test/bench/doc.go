// Command bench measures walpost against what PostgreSQL itself can send, on
// servers that it starts, and prints one table:
//
//	go run ./test/bench
//
// Absolute numbers depend on the machine and on what else it does. So every
// drain of a backlog is done five ways in the same run, over the same WAL:
//
//   - pg_recvlogical to /dev/null
//   - a bulk reader that only counts rows (./discard -reader)
//   - the same program on a Unix socket, with -tls=false
//   - the relay into a sink that throws away (./discard)
//   - "walpost run" into Kafka with acks=all, one broker, 12 partitions
//
// Connections to PostgreSQL use TLS unless -tls=false is given. The phase single, with one row in
// each transaction, is the headline; the phase backlog has 100.
//
// The fastest of the first four in a round is the limit. pg_recvlogical alone would be too low: it keeps up
// with every message, so each travels in its own TCP segment, which costs the walsender CPU time.
//
// The ratios against the limit are what counts. They compare whole rates, from the start of a
// process to its last row: the first record is seen in Kafka when the relay has
// already buffered many, so that a rate from the first to the last can exceed
// what the walsender sends. Each drain has a slot of its own that was made
// before the backlog. With -repeat N the backlog is drained N times by each, in
// rotating order, and minimum, median and maximum are printed.
//
// With -against debezium a real Debezium drains the same backlogs, with its
// defaults and tuned; -against tuned runs only the latter.
// -growth measures, with the product alone, what an event costs as
// rows, transaction size, aggregates, payload, partitions or topics grow.
// -profile writes a CPU profile of each run into Kafka.
//
// With -against converters walpost also drains them with four connector files: the
// payload as text and in Avro, and expanded, in JSON and in Avro. With -against
// converters,debezium a real Debezium runs the same four files. The table then has
// medians only. Each ratio is taken within a round: the rate against the limit,
// and CPU per event against walpost's own routing. Every drain is a first start, with
// a new slot and an empty topic.
//
// With -against cloudevents walpost also drains them as CloudEvents, into a filtered topic.
//
// -other BINARY compares this build with another one. Both drain each backlog into
// the same Kafka in every round, and the ratios of their rates and CPU times are
// printed with a standard error. Use it to judge a change: two separate runs of the
// bench can differ by more than a tenth on a shared machine. With -files, both run each
// connector file instead, on one table and on 100 partitions, and this build may use 1.05 of the other's CPU time.
//
// -json writes everything, with the machine and the commit; results worth keeping are in
// test/bench/results. -chart draws them. -quick -baseline FILE runs small backlogs
// and compares ratios, allocations, CPU per event and memory with FILE; it has no
// opinion on seconds.
//
// The phase crash compares a relay that has all protection against duplicates of
// a crash with one that is denied the rights for it, both at the same time over
// the same rows; and it measures the start after kill -9 with 100,000 records
// after the checkpoint.
//
// The phases cleanup, verify and poll run when -only names them. The last one is a relay that asks the
// table (--source poll), and after it the loop that people write for that, which marks each row. The others tell: what an application notices of
// published rows that are deleted beside it, and how fast "walpost verify" compares both sides.
//
// -away 3m stops Kafka for so long, with more rows waiting than the relay may have
// in flight, and measures its memory before and after.
//
// -application measures package outbox instead, which runs in the application:
// round trips of the writer and the consumer, counted at the wire; Copy against
// single inserts, rows against logical messages; and a consumer's message against the same handler in a plain
// transaction, new ones and duplicates, with durable commits and without. It needs
// PostgreSQL alone.
//
// -workers measures package outboxkafka with 1, 16 and 64 workers on one partition, with durable
// commits and a handler that waits 10 ms and inserts a row. It builds no relay.
//
// -effect measures the whole path at 200 events a second: from the server's clock during the insert until package
// outboxkafka has committed the event's effect. Commits are durable. walpost and a Debezium that is tuned for latency
// take turns for -latency in each round, with the same table, topic and running consumer. One Connect worker serves
// all rounds, and both relays first publish 1,000 events a second to warm the JVMs; -warm-up 0 skips that.
// Every event must have one effect, and walpost's p50 and p99 must not exceed Debezium's.
//
// -handover measures the longest time from a commit to the broker's append, at 200 events a second, when the active
// relay gets SIGTERM or SIGKILL beside a standby, and when a running Connect worker restarts Debezium's task.
// With -other, the builds take turns.
//
// -far puts a proxy that adds a round-trip time (-rtt) before each broker. -only selects
// its parts: backlog, hot (one partition, 100 ms), secure (three brokers, TLS, SCRAM and
// zstd, 20 ms), postgres (single rows, with the proxy before PostgreSQL, 2 and 20 ms), latency
// and start. -other adds the other build to all but the last. The backlog is written once, and each drain gets a copy
// of its slot. Rates run from the first record, because a start takes many round trips.
// walpost is restarted for each measurement, because it measures the delay when it
// connects. With -against debezium, one Connect worker runs a new connector for each
// measurement, so its JVM stays warm and its memory is the peak so far. -warm-up 0 skips
// the warm-up. In the part postgres, the readers use the same proxy, every drain takes the whole backlog, and a second
// ratio includes the starts, during which walpost reads ahead.
//
// -busy measures what the relay costs the primary. It needs pgbench and pg_stat_statements.
// Its parts are idle (one window of three times -latency), latency (pgbench without events
// and with them), and backlog (an update of -big rows of 1 kB beside both, and then the
// catch-up over that WAL). The relay has its own role, by which its statements, their WAL
// and its connections' CPU time are counted. The CPU time of a connection that closes
// within a window is not counted. The part large repeats that update without pgbench: with
// streaming, also at 0.3 and 3 times its size; without streaming; with a fallback at its very
// end; and, with -against debezium, beside Debezium. It needs 20 GB of disk.
//
// -size measures how much of a large outbox walpost reads for jobs that concern at most 100 rows. Its part jobs
// loads three days of rows for each size of -rows, and reports the heap blocks that each job visits as a multiple of
// the table. Its part steady runs ten cleanups on a table whose new rows reuse the space of deleted ones. It needs
// PostgreSQL 15 or later, and 6 GB in TMPDIR for 10 million rows. The floors are for a million rows or more.
//
// Its part locate publishes the largest size of -backlogs, and follows an aggregate, an event, and an event without a row.
//
// Its other parts publish one shared backlog of small rows for each size of -backlogs: restart from a slot and snapshot
// as an initial snapshot, both killed after three quarters; poll with a cursor, and marks with a mark column. Each topic is
// then checked for missing and doubled events. Blocks are those of the table and its indexes. Their growth is taken
// against at least one scan of the table.
//
// The parts poll and marks also take -repeat and -other. The builds alternate, each on a new backlog. In the median
// of the rounds, this build must reach 0.95 of the other's rate, and read no more blocks.
//
// The relay is always a process of its own: its CPU is user and system time of
// the whole process from its start to its last event, its memory the peak of the
// resident set. Anonymous memory is that peak without the binary's pages.
// At the end the floors are checked; the exit code is 1 if one is
// missed. Rates include the start, so a small backlog can miss its floor. With -quick -baseline,
// only the comparison decides the exit code.
//
// # Optimizations that did not help
//
//   - Profile-guided builds: most time goes to system calls, copies and checksums.
//   - A soft memory limit: with 12,000 partitions the live heap exceeds it, and the
//     cost per event grows fivefold.
//   - Requests of 500 kB instead of 1 MB, or collecting at 15% heap growth instead of
//     25%: each saves a megabyte at most.
//   - A larger logical_decoding_work_mem: a 1 GB update costs the server the same CPU time
//     with 4, 64 and 256 MB. It costs a third only when it fits, in 1.1 GB of memory.
//   - Pausing between reads, with a Go timer or a timerfd: the kernel still wakes the
//     poller for each packet. Raising SO_RCVLOWAT (internal/base/socket) avoids that.
//   - A receive buffer that stays fixed during a backlog: the kernel drops small segments,
//     and the walsender then waits 200 ms.
package main
