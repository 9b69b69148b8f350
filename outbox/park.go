package outbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
)

const (
	insertPositionSQL = `insert into {schema}consumer_positions (consumer, aggregate_type, aggregate_id, version) values ($1, $2, $3, $4)
on conflict (consumer, aggregate_type, aggregate_id) do nothing`
	lockPositionSQL = `select version from {schema}consumer_positions where consumer = $1 and aggregate_type = $2 and aggregate_id = $3 for update`
	// lockOthersSQL locks and counts one other parked event of the aggregate. Whoever resolves that event
	// has to wait, and then sees the one that is being parked.
	lockOthersSQL = `select count(*) from (
  select from {schema}parked_events where consumer = $1 and aggregate_type = $2 and aggregate_id = $3
     and resolved_at is null and reason <> 'too_old' and event_id <> $4::uuid order by aggregate_version, seq limit 1 for share) others`
	lockEarliestSQL = `select (` + earliestUnversionedSQL + ` for share) is true`
	insertParkedSQL = `insert into {schema}parked_events as p (consumer, event_id, aggregate_type, aggregate_id, aggregate_version, event_type, schema_version,
  occurred_at, tenant_id, traceparent, tracestate, topic, kafka_partition, kafka_offset, record_time, key, value, headers, reason, error, attempts)
values ($1, $2::uuid, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13, $14, $15, $16, $17, $18::jsonb, $19, $20, $21)
on conflict (consumer, event_id) do update set reason = excluded.reason, error = excluded.error, attempts = excluded.attempts,
  parked_at = now(), next_attempt_at = excluded.next_attempt_at, resolved_at = null, resolved_by = null, resolution = null, begun = 0,
  seq = default, aggregate_type = excluded.aggregate_type, aggregate_id = excluded.aggregate_id, aggregate_version = excluded.aggregate_version,
  topic = excluded.topic, kafka_partition = excluded.kafka_partition, kafka_offset = excluded.kafka_offset,
  record_time = excluded.record_time, key = excluded.key, headers = excluded.headers
 where p.resolved_at is not null and (excluded.reason <> 'too_old' or p.resolution = 'stale')`
	// deleteResolvedSQL makes room for an event that reuses the id of a resolved one.
	deleteResolvedSQL = `delete from {schema}parked_events where consumer = $1 and event_id = $2::uuid and resolved_at is not null`
	neverRetrySQL     = `update {schema}parked_events set next_attempt_at = 'infinity'` + whereUnresolved
)

// park stores the message in parked_events, or returns errChanged if the reason no longer holds. It waits for
// instances that are applying an event of the aggregate, so no event is parked to wait for one that was applied.
func (c *Consumer) park(ctx context.Context, tx transaction, m *Message, reason Reason, cause error, attempts int) error {
	if err := tx.exec(ctx, "select 1"+disableScansSQL); err != nil {
		return err
	}
	if err := c.recheckAndPark(ctx, tx, m, reason, cause, attempts); err != nil {
		return err // the rollback restores the setting
	}
	return tx.exec(ctx, "select 1"+restoreScansSQL)
}

func (c *Consumer) recheckAndPark(ctx context.Context, tx transaction, m *Message, reason Reason, cause error, attempts int) error {
	reused := errors.Is(cause, errReused)
	err := c.recheckID(ctx, tx, m, reused)
	switch {
	case err != nil || reason == Age:
	case c.checksVersion(m) && reason == Behind:
		err = c.recheckFirstVersion(ctx, tx, m)
	case c.checksVersion(m):
		err = c.recheckPosition(ctx, tx, m, reason)
	case reason == Behind:
		err = c.recheckOthers(ctx, tx, m)
	}
	if err != nil {
		return err
	}
	if err := c.insertParked(ctx, tx, c.sql.park, m, reason, cause, attempts); err != nil {
		return err
	}
	// These updates also reach an event that was parked before, at a gap that has closed.
	switch {
	case reused:
		return tx.exec(ctx, c.sql.fill(neverRetrySQL), c.opt.Name, m.ID.String())
	case reason == Failed:
		return tx.exec(ctx, c.sql.fill(markFailedSQL), c.opt.Name, m.ID.String(), storable(cause.Error()))
	case reason == Unhandled:
		return tx.exec(ctx, c.sql.fill(awaitHandlerSQL), c.opt.Name, m.ID.String())
	}
	return nil
}

// recheckID returns errChanged unless the id is stored exactly if it is a reused one.
func (c *Consumer) recheckID(ctx context.Context, tx transaction, m *Message, reused bool) error {
	if !c.storesID(m) {
		return nil
	}
	var cl claim
	err := tx.queryRow(ctx, c.sql.fill(claimIDSQL), c.opt.Name, m.ID.String()).Scan(&cl.newID, &cl.advanced, &cl.newAggregate)
	switch {
	case err != nil:
		return err
	case cl.newID == reused:
		return errChanged
	case reused:
		return tx.exec(ctx, c.sql.fill(deleteResolvedSQL), c.opt.Name, m.ID.String())
	}
	return c.unclaimID(ctx, tx, m)
}

// recheckPosition locks the aggregate's position, and returns errChanged if it contradicts the reason.
// An unknown aggregate gets a position, so that its later versions wait.
func (c *Consumer) recheckPosition(ctx context.Context, tx transaction, m *Message, reason Reason) error {
	var position int64
	if c.opt.FirstVersion == FirstAny && reason != Gap {
		position = m.Version - 1
	}
	if err := tx.exec(ctx, c.sql.fill(insertPositionSQL), c.opt.Name, m.AggregateType, m.AggregateID, position); err != nil {
		return err
	}
	if err := tx.queryRow(ctx, c.sql.fill(lockPositionSQL), c.opt.Name, m.AggregateType, m.AggregateID).Scan(&position); err != nil {
		return err
	}
	hasGap := position < m.Version-1
	if position >= m.Version || hasGap != (reason == Gap) {
		return errChanged
	}
	return nil
}

// recheckFirstVersion locks the aggregate's earliest parked event and then its position. It returns errChanged
// unless that event has no version, and the message is the next version.
func (c *Consumer) recheckFirstVersion(ctx context.Context, tx transaction, m *Message) error {
	var follows bool
	err := tx.queryRow(ctx, c.sql.fill(lockEarliestSQL), c.opt.Name, m.ID.String(), m.AggregateType, m.AggregateID).Scan(&follows)
	switch {
	case err != nil:
		return err
	case !follows:
		return errChanged
	}
	return c.recheckPosition(ctx, tx, m, Behind)
}

// recheckOthers locks another parked event of the aggregate, and returns errChanged if there is none.
func (c *Consumer) recheckOthers(ctx context.Context, tx transaction, m *Message) error {
	var others int64
	err := tx.queryRow(ctx, c.sql.fill(lockOthersSQL), c.opt.Name, m.AggregateType, m.AggregateID, m.ID.String()).Scan(&others)
	if err == nil && others == 0 {
		return errChanged
	}
	return err
}

func (c *Consumer) insertParked(ctx context.Context, tx transaction, statement string, m *Message, reason Reason, cause error, attempts int) error {
	headers, err := json.Marshal(append([]Header{}, m.Headers...))
	if err != nil {
		return fmt.Errorf("encode the headers of %s: %w", m, err)
	}
	var text string
	if cause != nil {
		text = storable(cause.Error())
	}
	var version *int64
	if m.Version > 0 {
		version = &m.Version
	}
	return tx.exec(ctx, statement, c.opt.Name, m.ID.String(), m.AggregateType, m.AggregateID, version, m.Type, int32(m.SchemaVersion),
		instant(m.OccurredAt), optional(m.TenantID), optional(m.Traceparent), optional(m.Tracestate),
		m.Topic, m.Partition, m.Offset, instant(m.Time), bytesOrNull(m.Key), bytesOrNull(m.Value),
		string(headers), string(reason), text, int32(attempts))
}

// bytesOrNull turns a nil slice into NULL, which not every driver does.
func bytesOrNull(b []byte) any {
	if b == nil {
		return nil
	}
	return b
}

// clean removes NULs and replaces invalid UTF-8, both of which PostgreSQL refuses.
func clean(text string) string {
	return strings.ToValidUTF8(strings.ReplaceAll(text, "\x00", ""), "\ufffd")
}

// storable cleans the text of an error, and cuts it to 2000 bytes.
func storable(text string) string {
	text = clean(text)
	if len(text) > 2000 {
		text = strings.ToValidUTF8(text[:2000], "") + " ..."
	}
	return text
}

// instant returns nil for the zero time, and for a time outside the years 1 to 9999.
func instant(t time.Time) *time.Time {
	if t.IsZero() || t.Year() < 1 || t.Year() > 9999 {
		return nil
	}
	return &t
}
