package outbox

import (
	"context"
	"errors"
)

// takeDueSQL returns the aggregates whose first parked event is due, and has failed or is no longer blocked.
// It postpones their next attempt by as long as they have been parked, so instances share the work.
// A crashed event waits for an operator; if it has no version, versions overtake it. Each event without a key is taken by itself.
const takeDueSQL = `with heads as (
  select distinct on (aggregate_type, aggregate_id, keyless) event_id, aggregate_type, aggregate_id, {version} as aggregate_version,
         reason, next_attempt_at, case aggregate_id when '' then event_id::text else '' end as keyless
    from {schema}parked_events where consumer = $1 and resolved_at is null and reason <> 'too_old'
   order by aggregate_type, aggregate_id, keyless,
         {version} is null and seq = min(seq) over (partition by aggregate_type, aggregate_id) and reason <> 'crash' desc, {version}, seq
), due as (
  select event_id, keyless from heads h where next_attempt_at <= now()
     and (reason = 'failed' or reason in ('gap', 'held') and (aggregate_version is null or exists (
           select from {schema}consumer_positions p where p.consumer = $1 and p.aggregate_type = h.aggregate_type
              and p.aggregate_id = h.aggregate_id and p.version >= h.aggregate_version - 1)))
   limit 1000
)
update {schema}parked_events p
   set next_attempt_at = now() + least(greatest(now() - parked_at, interval '1 minute'), interval '1 hour')
  from due where p.consumer = $1 and p.event_id = due.event_id and p.resolved_at is null and p.next_attempt_at <= now()
returning p.aggregate_type, p.aggregate_id, due.keyless`

// Retry applies the parked events that are due: a minute after the handler failed, then at growing intervals of up to
// an hour. Call it every few seconds, on any number of instances. Package outboxkafka does so by itself.
func (c *Consumer) Retry(ctx context.Context, h Handler) (ResumeReport, error) {
	return c.retry(ctx, h)
}

func (c *Consumer) retry(ctx context.Context, h anyHandler) (ResumeReport, error) {
	var report ResumeReport
	if err := h.check(c); err != nil {
		return report, err
	}
	if err := c.checkPin(ctx); err != nil {
		return report, err
	}
	due, err := c.queryAggregates(ctx, "find parked events that are due", takeDueSQL, c.opt.Name)
	if isConflict(err) {
		return report, nil // another instance has just taken them
	}
	for _, key := range due {
		r := release{consumer: c, handler: h, aggregate: key, report: &report, withFailed: true}
		releaseErr := r.run(ctx)
		err = errors.Join(err, releaseErr)
		if releaseErr != nil && c.exec(ctx, "check the connection", "select 1") != nil {
			break // the other aggregates would fail too
		}
	}
	return report, err
}
