// Package backfill fills gaps from the outbox tables.
//
// The Scheduler decides when. Next turns the due gaps into an immutable Plan. Prepare binds the plan to a
// snapshot of the tables, and works out where Kafka may have the rows already. The relay then publishes the
// rows in a term of their own, and Job.Conclude ends in a proof or a doubt.
//
// A gap closes on one proof only (see Evidence). In every other case the backfill publishes what it can,
// and the gap stays open until an operator confirms it or gives it up.
package backfill
