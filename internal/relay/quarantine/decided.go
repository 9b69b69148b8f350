package quarantine

import (
	"context"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/silence"
	"github.com/walpost/walpost/sink"
)

// DecidedFromTable reports whether an operator has decided on this event after a snapshot or backfill brought
// it. The quarantine does not know such an event's position. row says that r is a row that made no record.
func (q *Keeper) DecidedFromTable(r *sink.Record, row bool) bool {
	return len(q.fromTable) > 0 && q.fromTable[digest(r, row)]
}

// ApplyDecision applies an operator's decision to the event that a row makes. r becomes what was published in its
// place, and publish is false if nothing was. An *event.Reject says that it is unclear whether the decision was
// about this row.
func (q *Keeper) ApplyDecision(ctx context.Context, c *decoder.Change, r *sink.Record, row bool) (publish, replaced bool, err error) {
	if q.decisions.Empty() {
		return true, false, nil
	}
	var subject Row
	if name := q.eventName(r, row); row {
		subject = q.decisions.RejectedRow(name, c, digest(r, true))
	} else {
		subject = q.decisions.Row(name, c, r)
	}
	subject.MayBeNew = q.polls
	decision, err := q.decisions.Lookup(ctx, timedStore{q.opt.Store}, subject)
	if err != nil || decision.Dropped {
		return false, false, err
	}
	if decision.Replacement != nil {
		tag, at := r.Tag, r.Time
		*r = *q.recordOf(decision.Replacement)
		if r.Tag = tag; !r.Dated { // Kafka may delete old ones at once
			r.Time = at
		}
	}
	return true, decision.Replacement != nil, nil
}

// timedStore bounds each query of a lookup. Most lookups need none.
type timedStore struct{ store Store }

func (s timedStore) Changed(ctx context.Context, id int64) (*checkpoint.Quarantined, error) {
	ctx, cancel := silence.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return s.store.Changed(ctx, id)
}

func (s timedStore) PayloadSum(ctx context.Context, id int64) ([]byte, error) {
	ctx, cancel := silence.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return s.store.PayloadSum(ctx, id)
}
