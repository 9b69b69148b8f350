package outbox

import "context"

// insertStaleSQL stores an event as an already resolved row, which blocks nothing. It has the arguments of insertParkedSQL.
const insertStaleSQL = `insert into {schema}parked_events (consumer, event_id, aggregate_type, aggregate_id, aggregate_version,
  event_type, schema_version, occurred_at, tenant_id, traceparent, tracestate, topic, kafka_partition, kafka_offset, record_time,
  key, value, headers, reason, error, attempts, resolved_at, resolved_by, resolution)
values ($1, $2::uuid, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18::jsonb, $19, $20, $21,
  now(), session_user, 'stale')
on conflict (consumer, event_id) do nothing`

// isNewStale reports whether the message is stale, is not parked, and was certainly never applied.
// Where ids are not stored or may have been swept, a stale event is usually a repeat.
func (c *Consumer) isNewStale(m *Message, cl *claim) bool {
	return cl.verdict == isStale && c.storesID(m) && !cl.maybeSwept && !cl.wasParked()
}

// keepStale stores the record of a stale event in parked_events, unless its id has a row there.
func (c *Consumer) keepStale(ctx context.Context, tx transaction, m *Message) error {
	return c.insertParked(ctx, tx, c.sql.fill(insertStaleSQL), m, Gap, nil, 0)
}

// keepStale stores the record of the stale message in a new transaction.
func (d *delivery) keepStale(ctx context.Context) error {
	return transact(ctx, d.consumer.db.begin, func(tx transaction) error {
		if err := d.consumer.pin.Load().check(ctx, tx); err != nil {
			return err
		}
		return d.consumer.keepStale(ctx, tx, d.message)
	})
}
