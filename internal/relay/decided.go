package relay

import (
	"context"
	"errors"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/sink"
)

// submitFunc takes the record of a row. It is the sink's Submit, or it sets the record aside.
type submitFunc = func(context.Context, *sink.Record) error

// applyDecisionsToStream applies an operator's decisions in quarantine to a row of the stream. A polled row can come again,
// as when an operator takes its mark away. From a slot, each row comes once, at its own position: see Keeper.Handled. But a
// refill may have brought it before, and then the quarantine does not know that position.
func (p *pump) applyDecisionsToStream(ctx context.Context, c *decoder.Change, placed route.PlacedPlan, give submitFunc, aside bool) (submitFunc, error) {
	if !p.opt.Source.Polls && !p.quarantine.DecidedFromTable(&p.record, aside) {
		return give, nil
	}
	give, _, err := p.applyDecisions(ctx, c, placed, give, aside)
	return give, err
}

// applyDecisions gives what takes the record of a row that may have come before, as an operator has decided on it in quarantine; nil: it is
// not published. aside says that give sets it aside.
func (p *pump) applyDecisions(ctx context.Context, c *decoder.Change, placed route.PlacedPlan, give submitFunc, aside bool) (submitFunc, bool, error) {
	publish, replaced, err := p.quarantine.ApplyDecision(ctx, c, &p.record, aside)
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
	if err = p.quarantine.Allowed(p.record.Topic); err == nil {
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
