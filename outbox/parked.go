package outbox

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/google/uuid"
)

// ParkedEvent is a row of parked_events.
type ParkedEvent struct {
	Message  Message
	Reason   Reason
	Err      string // the error of the last attempt
	Attempts int
	ParkedAt time.Time
	crashes  int // attempts that began and never returned
}

// ParkedFilter selects parked events. A field with its zero value matches all.
type ParkedFilter struct {
	ID            uuid.UUID
	AggregateType string
	AggregateID   string
	Reasons       []Reason
	// Limit is the number of events for Consumer.Parked, or of aggregates for Resume. The default is 1000.
	Limit int
}

const (
	// whereUnresolved selects one parked event by its primary key. "is true" rules out the partial indexes, which look
	// empty while the statistics are stale, and in which the lookup would read all of the consumer's events.
	whereUnresolved = ` where consumer = $1 and event_id = $2::uuid and (resolved_at is null) is true`

	parkedColumns = `event_id::text, aggregate_type, aggregate_id, aggregate_version, event_type, schema_version, occurred_at, tenant_id, traceparent, tracestate,
  topic, kafka_partition, kafka_offset, record_time, key, value, headers::text, reason, error, attempts, parked_at, begun`

	filterSQL = ` from {schema}parked_events where consumer = $1 and resolved_at is null
   and ($2::uuid is null or event_id = $2::uuid) and ($3::text = '' or aggregate_type = $3) and ($4::text = '' or aggregate_id = $4)
   and ($5::text = '' or reason = any(string_to_array($5::text, ',')))`
	listParkedSQL = `select {parked}` + filterSQL + ` order by seq limit $6`

	// isFirstVersionSQL is the SQL function walpost_is_first_version, which older tables lack. Such a parked event
	// waits while its aggregate's earliest parked event has no version.
	isFirstVersionSQL = `(reason = 'held' or aggregate_version = 1 and reason <> 'gap')`

	// headSQL selects an aggregate's next parked event. An event without a version is next when all earlier arrivals are
	// resolved; with $5, versions other than the first overtake it if it is stuck. Events that are too old count only with $4.
	headSQL = `with waiting as not materialized (
  select event_id, aggregate_version, reason, seq from {schema}parked_events
   where consumer = $1 and aggregate_type = $2 and aggregate_id = $3 and resolved_at is null and (reason <> 'too_old' or $4::boolean)
), lowest as (
  select * from waiting order by {version}, seq limit 1
)
select {parked} from {schema}parked_events where consumer = $1 and event_id = coalesce(
  (select event_id from (select * from waiting order by seq limit 1) earliest
    where {version} is null and not ($5::boolean and reason in ('failed', 'crash', 'unhandled') and not exists (select from lowest where ` + isFirstVersionSQL + `))),
  (select event_id from lowest))`
	lockParkedSQL = `select {parked} from {schema}parked_events` + whereUnresolved + ` for update`
)

// args returns the arguments of filterSQL, and the limit.
func (f *ParkedFilter) args(consumer string) []any {
	var id any
	if f.ID != uuid.Nil {
		id = f.ID.String()
	}
	var reasons string
	for _, r := range f.Reasons {
		reasons += string(r) + ","
	}
	return []any{consumer, id, f.AggregateType, f.AggregateID, reasons, cmp.Or(max(f.Limit, 0), 1000)}
}

// Parked lists the unresolved parked events, in the order in which they were parked.
func (c *Consumer) Parked(ctx context.Context, f ParkedFilter) ([]ParkedEvent, error) {
	var events []ParkedEvent
	err := c.inTx(ctx, "list parked events", func(tx transaction) (err error) {
		events, err = collectRows(ctx, tx, scanParked, c.sql.fill(listParkedSQL), f.args(c.opt.Name)...)
		return err
	})
	return events, err
}

// lockParked locks and returns an unresolved parked event, or sql.ErrNoRows.
func (c *Consumer) lockParked(ctx context.Context, tx transaction, id uuid.UUID) (ParkedEvent, error) {
	return scanParked(tx.queryRow(ctx, c.sql.fill(lockParkedSQL), c.opt.Name, id.String()))
}

func scanParked(row scanner) (ParkedEvent, error) {
	var p ParkedEvent
	var id, headers string
	var version *int64
	var occurredAt, recordTime *time.Time
	var tenant, traceparent, tracestate *string
	m := &p.Message
	err := row.Scan(&id, &m.AggregateType, &m.AggregateID, &version, &m.Type, &m.SchemaVersion, &occurredAt,
		&tenant, &traceparent, &tracestate, &m.Topic, &m.Partition, &m.Offset, &recordTime, &m.Key, &m.Value, &headers,
		&p.Reason, &p.Err, &p.Attempts, &p.ParkedAt, &p.crashes)
	if err != nil {
		return p, err
	}
	if m.ID, err = uuid.Parse(id); err != nil {
		return p, err
	}
	m.Version = valueOrZero(version)
	m.OccurredAt = valueOrZero(occurredAt).UTC()
	m.Time = valueOrZero(recordTime).UTC()
	m.TenantID = valueOrZero(tenant)
	m.Traceparent = valueOrZero(traceparent)
	m.Tracestate = valueOrZero(tracestate)
	if err := json.Unmarshal([]byte(headers), &m.Headers); err != nil {
		return p, fmt.Errorf("headers of %s: %w", m, err)
	}
	if len(m.Headers) == 0 {
		m.Headers = nil
	}
	return p, nil
}
