package relay

import (
	"context"
	"errors"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/event"
	deadletter "github.com/walpost/walpost/internal/quarantine"
	"github.com/walpost/walpost/internal/route"
	"github.com/walpost/walpost/sink"
)

// submitFunc takes the record of a row. It is the sink's Submit, or it sets the record aside.
type submitFunc = func(context.Context, *sink.Record) error

// applyDecisionsToStream applies an operator's decisions in quarantine to a row of the stream. A polled row can come again,
// as when an operator takes its mark away. From a slot, each row comes once, at its own position: see hasHandled. But a
// refill may have brought it before, and then the quarantine does not know that position.
func (p *pump) applyDecisionsToStream(ctx context.Context, c *decoder.Change, placed route.PlacedPlan, give submitFunc, aside bool) (submitFunc, error) {
	if refilled := p.quarantine.fromTable; !p.opt.Source.Polls && (len(refilled) == 0 || !refilled[digest(&p.record, aside)]) {
		return give, nil
	}
	give, _, err := p.applyDecisions(ctx, c, placed, give, aside)
	return give, err
}

// applyDecisions gives what takes the record of a row that may have come before, as an operator has decided on it in quarantine; nil: it is
// not published. aside says that give sets it aside.
func (p *pump) applyDecisions(ctx context.Context, c *decoder.Change, placed route.PlacedPlan, give submitFunc, aside bool) (submitFunc, bool, error) {
	publish, replaced, err := p.quarantine.decided(ctx, c, &p.record, aside)
	_, doubt := errors.AsType[*event.Reject](err)
	switch {
	case doubt && aside:
		return give, true, nil
	case doubt:
		p.rowKept = true // the table has it
		return p.askAgain(ctx, c, placed, err)
	case err != nil:
		return nil, false, err
	case !publish:
		p.status.ignore("in_quarantine")
		return nil, false, nil
	case !replaced:
		return give, aside, nil
	}
	if err = p.quarantine.allowed(p.record.Topic); err == nil {
		return p.send, false, nil
	}
	return p.askAgain(ctx, c, placed, err)
}

// askAgain sets a row aside, so that an operator decides on it once more. Its results are those of applyDecisions.
func (p *pump) askAgain(ctx context.Context, c *decoder.Change, placed route.PlacedPlan, cause error) (submitFunc, bool, error) {
	give, why := p.setAside(c, placed, cause)
	if why != nil {
		return nil, false, p.hold(ctx, c, why)
	}
	return give, true, nil
}

// decided looks whether an operator has decided on the event that a row of the table makes. r becomes
// what was published in its place; publish is false where nothing was. That may have been refused once
// more, and been replaced again. An *event.Reject says that nothing tells whether the decision was about this row.
func (q *quarantine) decided(ctx context.Context, c *decoder.Change, r *sink.Record, row bool) (publish, replaced bool, err error) {
	if q.decisions.Empty() {
		return true, false, nil
	}
	var subject deadletter.Row
	if name := q.eventName(r, row); row {
		subject = q.decisions.RejectedRow(name, c, digest(r, true))
	} else {
		subject = q.decisions.Row(name, c, r)
	}
	subject.MayBeNew = q.opt.Source.Polls
	decision, err := q.decisions.Lookup(ctx, timedStore{q.opt.Quarantine.Store}, subject)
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
type timedStore struct{ store QuarantineStore }

func (s timedStore) Changed(ctx context.Context, id int64) (*checkpoint.Quarantined, error) {
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	return s.store.Changed(ctx, id)
}

func (s timedStore) PayloadSum(ctx context.Context, id int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	return s.store.PayloadSum(ctx, id)
}

// eventName gives the table and the id of a record, or of a row that has made none.
func (q *quarantine) eventName(r *sink.Record, row bool) (name checkpoint.EventName) {
	translator := q.opt.Translator
	if tables := translator.Tables(); int(r.Tag.Source) < len(tables) {
		name.Table = tables[r.Tag.Source]
	}
	if row { // it has not made the record
		translator = nil
	}
	name.ID = route.EventID(translator, r.Headers)
	return name
}
