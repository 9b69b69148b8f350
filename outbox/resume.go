package outbox

import (
	"context"
	"slices"
)

// ResumeReport counts what Resume or Retry did.
type ResumeReport struct {
	Applied int // events whose handler ran
	Settled int // events that turned out to be duplicates or stale, or were ignored
	Failed  int // aggregates that stopped at an error of the handler
	Waiting int // aggregates that still miss a version
}

const listAggregatesSQL = `select aggregate_type, aggregate_id, ''` + filterSQL + ` group by 1, 2 order by min(seq) limit $6`

// Resume applies the parked events of every aggregate that has one matching the filter. It starts at the aggregate's
// first parked event, uses a transaction for each, and stops at the first failure, whose error is stored with the event.
// TooOld events are applied only if the filter names their reason, since only an operator can know that they
// are new. An event that reuses an id is applied: discard it first if it is a repeat.
// An event for which only another instance has a handler is left to that instance.
func (c *Consumer) Resume(ctx context.Context, h Handler, f ParkedFilter) (ResumeReport, error) {
	return c.resume(ctx, h, f)
}

func (c *Consumer) resume(ctx context.Context, h anyHandler, f ParkedFilter) (ResumeReport, error) {
	var report ResumeReport
	if err := h.check(c); err != nil {
		return report, err
	}
	var aggregates []aggregateKey
	err := c.inTx(ctx, "find parked events", func(tx transaction) (err error) {
		aggregates, err = collectRows(ctx, tx, scanAggregate, c.sql.fill(listAggregatesSQL), f.args(c.opt.Name)...)
		return err
	})
	if err != nil {
		return report, err
	}
	for _, key := range aggregates {
		r := release{consumer: c, handler: h, aggregate: key, report: &report, manual: true, withTooOld: slices.Contains(f.Reasons, Age)}
		if err := r.run(ctx); err != nil {
			return report, err
		}
	}
	return report, nil
}

type aggregateKey struct {
	Type, ID string
	keyless  string // if set, the id of one event without a key, which stands for itself
}

func scanAggregate(row scanner) (key aggregateKey, err error) {
	err = row.Scan(&key.Type, &key.ID, &key.keyless)
	return key, err
}
