// Package outbox is the application's side of the transactional outbox. It writes an event in the
// transaction of its business change, and applies each delivered event once. In between, the walpost
// relay publishes the events to Kafka. The package works with pgx and database/sql, and needs no Kafka client.
//
// # Writing events
//
// Create the tables with [Migrate], which every instance may call at every start. [SQL] and [FS]
// return the statements for goose, golang-migrate or Atlas. The files of [FS] need their own version table.
//
// Change the aggregate first, and write its event last. The row lock then keeps the events in order:
//
//	err := pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
//		var version int64
//		err := tx.QueryRow(ctx, `update orders set status = 'paid', version = version + 1
//			where id = $1 returning version`, id).Scan(&version)
//		if err != nil {
//			return err
//		}
//		return outbox.Write(ctx, tx, &outbox.Event{AggregateType: "order", AggregateID: id,
//			Version: version, Type: "OrderPaid", Payload: paid})
//	})
//
// A [Writer] adds options, [Writer.WriteSQL] for database/sql, and [Writer.Copy] for bulk loads.
// [RunTx] also retries the transaction after a conflict. Triggers refuse to update or truncate the outbox.
//
// Number each aggregate's events without holes, so that consumers can tell a late event from a lost one.
// [NextVersions] counts for aggregates without a version column. An aggregate that is recreated at version 1
// needs a new id. For a command that may be repeated, take the event's id from [DeriveID]: the repeat then fails
// with [ErrIDTaken], as long as the first row is in the outbox and the outbox is not partitioned.
//
// # Consuming events
//
// A handler does its work in the transaction that records the event as applied. [On] adds one for an event type:
//
//	var handlers outbox.Handlers[pgx.Tx] // or *sql.Tx
//	outbox.On(&handlers, "OrderPlaced", func(ctx context.Context, tx pgx.Tx, m outbox.Message, order OrderPlaced) error {
//		_, err := tx.Exec(ctx, `insert into invoices (order_id, amount) values ($1, $2)`, m.AggregateID, order.Amount)
//		return err
//	})
//
// Pass the [Handlers] to [github.com/walpost/walpost/outbox/outboxkafka.Run], which is a complete consumer, and test them
// with package outboxtest. Events of other types are ignored. A plain [Handler] or [SQLHandler] gets every event instead.
// Work outside the database can be repeated, so pass Message.ID to other services as an idempotency key.
//
// With another Kafka client, pass the Handlers to [NewConsumer] or [NewSQLConsumer], and:
//
//  1. Call [Consumer.Join] once.
//  2. Pass each record through [Parse] to [Consumer.Process], with [Handlers.Handle] as the handler.
//  3. If there is no error, commit the offset, whatever the [Outcome]. Otherwise wait, and pass the message again.
//  4. Call [Consumer.Retry] every five seconds. Nothing else applies a failed event, or one that waits for a handler.
//
// # What can go wrong
//
// An event that cannot be applied is parked: it is logged and stored in parked_events. Later events of its aggregate
// wait there too, and all other aggregates continue. [Consumer.Parked] lists them, and [Consumer.Discard] gives one up.
// In SQL, operators have the view consumer_failures and the functions retry_events and skip_event.
//
//   - A handler fails or panics. It is tried two or three times, or once if its error is [Permanent], and the event is then parked.
//     Failed events are retried after five seconds, at least hourly, and at every start, so deploying a fix is enough.
//   - Something that a handler needs is down. Wrap its error in [Outage], and the event waits without being parked.
//   - During a deploy, only another instance has the event's handler. The event is parked as [Unhandled] for that instance.
//   - A handler hangs, or ends the process. Set HandlerTimeout in [ConsumerOptions]. With CrashGuard, an event
//     that keeps crashing the process is parked until you call [Consumer.Resume].
//   - A version is missing. Later versions are parked until it arrives. If it is lost, publish it again, or call
//     [Consumer.ContinueAt]. That includes version 1, so set [FirstAny] if the group will not read each aggregate's first event.
//     Version 0 counts as no version, but an aggregate's first version waits while such an event is parked before it.
//   - A new event has a version that its aggregate has passed, as when the record's key is a tenant. It is [Stale] and
//     not applied, but kept as a resolved row of parked_events. Fix the key, or set [IgnoreVersions].
//   - processed_events grows. Set Floor and call [Consumer.Sweep], or use [ByVersion], which keeps one row
//     for each aggregate. An event older than the floor is parked, since it could be a forgotten duplicate.
//
// An event's age comes from its id (UUID version 7), else from the header occurred_at, else from a backfill's header walpost-row-time,
// else from the record's time unless the record has the header walpost-replay. Without any of these it is too old.
// Clocks may differ by less than an hour.
//
// # Guarantees
//
// These hold in every isolation level; conflicts are retried.
//
//   - O1 An event exists exactly if its transaction is committed.
//   - O2 An event that is rejected as invalid or too large leaves the transaction usable.
//   - O3 An event's id and bytes do not change, even when it is parked. A jsonb column keeps the value, not its spelling.
//   - O6 An event has one effect for each consumer, however often and to however many instances it is delivered.
//   - O7 Versions are applied in order and without holes, from version 1, or with FirstAny from the first one seen.
//   - O8 An offset may be committed exactly when the effect, or the parked event, is durable.
//   - O10 An event below the floor is not applied, if Sweep may have deleted the row that would show it as a duplicate.
//     A snapshot gives records a new time, and so does a backfill of a table without a time column. For their events
//     without a time of their own, this holds only if the outbox keeps rows for less time than the sweep does.
//   - O11 Resuming keeps an aggregate's order and stops at the first failure.
//
// # Grants
//
// A writer needs INSERT on the outbox, except on seq and created_at. NextVersions also needs USAGE on the schema
// walpost, and SELECT, INSERT and UPDATE on walpost.aggregate_versions. A consumer needs SELECT, INSERT, UPDATE
// and DELETE on processed_events, consumer_positions, parked_events, consumer_floors, consumer_starts and
// consumer_groups. [Handlers] need EXECUTE on store_handlers and the functions walpost_*, which PUBLIC has by default.
// Monitoring needs SELECT on the views consumer_health and consumer_failures.
// New tables and views lose the default privileges of PUBLIC, and of Supabase's anon and authenticated: see docs/managed-services.md.
//
// # Round trips and poolers
//
// Writing up to 1000 events adds one round trip to a transaction. Consuming adds none on a pool or connection of pgx,
// where a duplicate takes two, or one after another duplicate. It adds three on any other [Beginner] or with a BeginQuery,
// and four statements with database/sql. Two of those, which a batch needs only once, keep a handler from committing.
//
// Everything works behind PgBouncer in transaction mode. Use version 1.21 or later, with max_prepared_statements above 0.
// Otherwise add default_query_exec_mode=exec to pgx's connection string, which costs CPU time: see docs/reference/go-runner.md.
package outbox
