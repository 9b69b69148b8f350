package relay

import (
	"context"
	"errors"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
)

// handling says what becomes of the pump's record. With the zero value, it is sent.
type handling struct {
	skip    bool  // the quarantine has dealt with the event
	refusal error // the record is a stand-in, and is quarantined for this reason
}

// applyStreamDecision calls applyDecision for a streamed row that may have come before.
func (r *refusals) applyStreamDecision(ctx context.Context, c *decoder.Change, placed route.PlacedPlan, refusal error) (handling, error) {
	if !r.quarantine.MayBeDecided(r.record, refusal != nil) {
		return handling{refusal: refusal}, nil
	}
	return r.applyDecision(ctx, c, placed, refusal)
}

// applyDecision applies an operator's earlier decision about a quarantined event to the pump's record. refusal is nil unless
// that is a stand-in. If the decision cannot be applied, the row is quarantined for a new one.
func (r *refusals) applyDecision(ctx context.Context, c *decoder.Change, placed route.PlacedPlan, refusal error) (handling, error) {
	defer r.wait.Store(r.wait.Swap(forQuarantine))
	publish, replaced, err := r.quarantine.ApplyDecision(ctx, c, r.record, refusal != nil)
	_, inDoubt := errors.AsType[*event.Reject](err)
	switch {
	case inDoubt && refusal != nil:
		return handling{refusal: refusal}, nil
	case inDoubt:
		r.large.stored = true // in its table
		return r.refuse(ctx, c, placed, err)
	case err != nil:
		return handling{}, err
	case !publish:
		r.status.ignore("in_quarantine")
		return handling{skip: true}, nil
	case !replaced:
		return handling{refusal: refusal}, nil
	}
	if err := r.quarantine.Allowed(r.record.Topic); err != nil {
		return r.refuse(ctx, c, placed, err)
	}
	return handling{}, nil
}

// refuse builds the stand-in for a row, or stalls.
func (r *refusals) refuse(ctx context.Context, c *decoder.Change, placed route.PlacedPlan, cause error) (handling, error) {
	if err := r.buildStandIn(c, placed, cause); err != nil {
		return handling{}, r.stall(ctx, c, err)
	}
	return handling{refusal: cause}, nil
}
