package relay

import (
	"context"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/route"
	"github.com/walpost/walpost/sink"
)

// submitFunc takes the record of a row. It is the sink's Submit, or it sets the record aside.
type submitFunc = func(context.Context, *sink.Record) error

// applyDecisionsIfPolled applies an operator's decisions in quarantine to a row that is polled. Such a row can come again,
// as when an operator takes its mark away. From a slot, each row comes once, at its own position.
func (p *pump) applyDecisionsIfPolled(ctx context.Context, c *decoder.Change, placed route.PlacedPlan, give submitFunc, aside bool) (submitFunc, error) {
	if !p.opt.Polls {
		return give, nil
	}
	give, _, err := p.applyDecisions(ctx, c, placed, give, aside)
	return give, err
}

// applyDecisions gives what takes the record of a row that may have come before, as an operator has decided on it in quarantine; nil: it is
// not published. aside says that give sets it aside.
func (p *pump) applyDecisions(ctx context.Context, c *decoder.Change, placed route.PlacedPlan, give submitFunc, aside bool) (submitFunc, bool, error) {
	publish, replaced, err := p.quarantine.decided(ctx, &p.record, aside)
	switch {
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
	give, why := p.setAside(c, placed, err) // an operator has to decide again
	if why != nil {
		return nil, false, p.hold(ctx, c, why)
	}
	return give, true, nil
}
