package outbox

import (
	"cmp"
	"context"
	"strings"
)

// preferIndexesSQL keeps the planner from reading all parked events while its statistics are stale.
const preferIndexesSQL = `select set_config(name, 'off', true) from unnest(array['jit', 'enable_seqscan', 'enable_bitmapscan', 'enable_sort']) name`

// takeDueSQL returns the aggregates with an event that is due and not blocked, by the rule of the SQL function walpost_due.
// It postpones those events, so instances share the work; an attempt that fails then sets the time of the next.
// A crashed event waits for an operator. Each event without a key is taken by itself.
// The update finds its rows by ctid, because older servers may answer a list of ids by reading all of the consumer's rows.
const takeDueSQL = `with ready as not materialized (
  select ctid as place, event_type, aggregate_type, reason, next_attempt_at from {schema}parked_events e
   where consumer = $1 and resolved_at is null and next_attempt_at <= now()
     and not case when {version} is null then aggregate_id <> '' and exists (
           select from {schema}parked_events o
            where (o.consumer, o.aggregate_type, o.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
              and o.resolved_at is null and o.reason <> 'too_old' and o.seq < e.seq offset 0)
         else exists (
           select from {schema}consumer_positions p
            where (p.consumer, p.aggregate_type, p.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
              and p.version < e.aggregate_version - 1 offset 0)
           or ` + isFirstVersionSQL + ` and (
           select o.aggregate_version is null from {schema}parked_events o
            where (o.consumer, o.aggregate_type, o.aggregate_id) = (e.consumer, e.aggregate_type, e.aggregate_id)
              and o.resolved_at is null and o.reason <> 'too_old' order by o.seq limit 1)
         end
), due as (
  (select place from ready where reason in ('gap', 'held') order by next_attempt_at desc)
  union all
  (select place from ready where reason = 'failed' and {takes_failed} order by next_attempt_at)
  union all
  (select place from ready where reason = 'unhandled' and {takes_unhandled} order by next_attempt_at)
  limit 1000
), taken as (
  update {schema}parked_events
     set next_attempt_at = now() + case reason
           when 'unhandled' then interval '5 seconds'
           when 'failed' then greatest(` + backoffSQL + `, interval '1 minute')
           else least(greatest(now() - parked_at, interval '1 minute'), interval '1 hour') end
   where ctid = any (array(select place from due)) and (resolved_at is null) is true and next_attempt_at <= now()
  returning aggregate_type, aggregate_id, event_id, seq
)
select aggregate_type, aggregate_id, case aggregate_id when '' then event_id::text else '' end from taken group by 1, 2, 3 order by min(seq)`

const (
	// isOrphanSQL is true for a parked event for which no instance has lately had a handler.
	isOrphanSQL = `({schema}walpost_seconds_left((select handlers from {schema}consumer_groups where consumer = $1), event_type, aggregate_type) > 0) is not true`
	// isTakeableSQL is true if the handlers $2 include one for a parked event, or if it is an orphan.
	isTakeableSQL = `({schema}walpost_has_handler($2::text::jsonb, event_type, aggregate_type) or ` + isOrphanSQL + `)`
)

// Retry applies the parked events that are due: five seconds after the handler failed, then at doubling intervals of up to
// an hour. Call it every five seconds, on every instance. Package outboxkafka does so by itself.
// One call takes at most 1000 aggregates.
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
	if err := c.renewHandlers(ctx); err != nil {
		return report, err
	}
	due, countsDown, err := c.takeDue(ctx)
	if isConflict(err) {
		return report, nil // another instance has just taken them
	}
	if countsDown {
		err = c.storeTypesIfDue(ctx)
	}
	for _, key := range due {
		r := release{consumer: c, handler: h, aggregate: key, report: &report, withFailed: true}
		releaseErr := r.run(ctx)
		err = cmp.Or(err, releaseErr) // in an outage, all aggregates have the same error
		if releaseErr != nil && c.exec(ctx, "check the connection", "select 1") != nil {
			break // the other aggregates would fail too
		}
	}
	return report, err
}

// takeDue returns the aggregates that this instance is to retry, and postpones the events that are blocked. countsDown is
// true if a consumer without Handlers finds events that wait for one: after a rollback, nobody else lets their types expire.
func (c *Consumer) takeDue(ctx context.Context) (due []aggregateKey, countsDown bool, err error) {
	err = c.inTx(ctx, "find parked events that are due", func(tx transaction) error {
		err := tx.exec(ctx, preferIndexesSQL)
		if err == nil && c.opt.Handlers == nil {
			countsDown, err = c.hasUnhandled(ctx, tx)
		}
		if err != nil {
			return err
		}
		failed, unhandled, args := "true", "false", []any{c.opt.Name}
		if c.opt.Handlers != nil {
			failed, unhandled, args = isTakeableSQL, isTakeableSQL, append(args, c.types.encoded)
		} else if countsDown {
			unhandled = isOrphanSQL
		}
		template := strings.NewReplacer("{takes_failed}", failed, "{takes_unhandled}", unhandled).Replace(takeDueSQL)
		due, err = collectRows(ctx, tx, scanAggregate, c.sql.fill(template), args...)
		if err != nil {
			return err
		}
		return c.postponeBlocked(ctx, tx)
	})
	if err != nil {
		return nil, false, err
	}
	return due, countsDown, nil
}
