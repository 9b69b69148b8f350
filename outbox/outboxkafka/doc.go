// Package outboxkafka consumes outbox events from Kafka, and applies each one once in PostgreSQL.
// Package [outbox] writes them. One call is a complete consumer:
//
//	err := outboxkafka.Run(ctx, pool, outboxkafka.Options{
//		Brokers:  []string{"kafka-1:9092", "kafka-2:9092", "kafka-3:9092"},
//		Group:    "billing",
//		Topics:   []string{"outbox.event.order"},
//		Handlers: &handlers, // see outbox.On
//	})
//
// [RunSQL] does the same with database/sql, and so with GORM, Bun, ent, sqlx or sqlc. An aggregate's events are parked until
// its version 1 arrives. Set Consumer.FirstVersion to [outbox.FirstAny] if the group will not read each aggregate's first event:
// because that has expired or predates the outbox, with kafka.LastOffset, or after another client. If you leave it unset and the
// group begins a partition above offset 0, the first event that would wait for version 1 blocks until you choose.
//
// The handlers get each aggregate's events in order, with a transaction that also records the event as applied.
// An offset is committed only after its event is applied, skipped or parked, so crashes and rebalances neither lose
// nor repeat an effect. The runner creates its tables, but no topics.
//
// Use only that transaction in a handler. A query on the same pool can deadlock, because handlers may hold all its connections.
//
// # Workers
//
// By default each partition runs one handler at a time. If handlers wait for the network, set Options.Workers, and
// allow the pool two more connections than that: pgxpool's default can be as low as 4, and database/sql keeps only 2 idle.
// Each key keeps its order, but different keys of a partition no longer do. Records without a key share one order.
//
// After a crash or a kill, the unfinished events that may have been running, and up to 500 more of each
// partition, run one at a time. That identifies an event that crashes the process. A slow one delays the others
// by at most 5 s, or by a minute for each further crash during which it ran.
//
// # What can go wrong
//
//   - A handler fails or panics. It is tried two or three times, and the event is then parked. Later events of its aggregate wait
//     for it. It is retried after five seconds, at least hourly, and when a runner starts, so deploying a fix is enough.
//   - Something that a handler needs is down. Return [outbox.Outage], or every event is parked. The event is then retried
//     without limit, and blocks its partition; with Workers only its key, until Options.MaxBytes is full.
//   - A handler hangs. It is logged after a minute. Set Consumer.HandlerTimeout, and pass the handler's context to every
//     blocking call. Only the server can end a frozen process's transaction: see docs/contract.md.
//   - A handler ends the process, as by running out of memory. After several exits, the event is parked until
//     you resume it through [Runner.Consumer].
//   - Records expire unread. The runner logs and counts them, even if the group's offsets have expired too.
//     Publish them again with "walpost replay". After a crash, the count can include the last seconds' applied events.
//   - The database is restored, or fails over to a lagging standby. The runner returns to the offsets that
//     it has stored there, and applies the lost events again. For a partition without a stored offset, it only
//     logs and counts the possible loss. docs/reference/go-runner.md has the steps and the limits.
//   - A topic is recreated or truncated. The runner logs that, finishes what it has fetched, and reads the partition
//     again, but nothing before the first record that it read. If it began after the partition's start and
//     that record is gone too, the partition is blocked until you reset its offset.
//   - Kafka forgets the group's offsets during a long stop. The runner continues at the offsets in its database.
//   - The consumer's tables grow. Set Options.Sweep.
//
// Consumer.SharedName turns off the crash guard, and the copy of the offsets in the database that reveals
// expired offsets and restores.
//
// # Monitoring
//
// Create the runner with [New] or [NewSQL]. A health check should fail when Progress().Blocked exceeds a minute, as in
// the example of [Runner.Consumer]. Do not use it as a liveness or readiness probe, because one handler's outage
// fails it. [Runner.Partitions] shows each partition's error. Package outboxprom exports
// the lag, the blocked time, missing topics, and lost and parked events, and deploy/consumer-alerts.yaml alerts on them.
//
// # Kafka clients
//
// The runner uses kafka-go, with one connection for each partition. [OAuthBearer] adds logins by token.
// During a change of client, the group's members need only a balancer in common: see Options.Balancers.
//
// Records of aborted Kafka transactions are read too, because an event is committed in PostgreSQL before it is published.
package outboxkafka
