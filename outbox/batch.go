package outbox

import (
	"context"
	"slices"
	"time"
)

// ProcessBatch is Process for consecutive messages of one partition, in one transaction. If a message fails or
// has to be parked, that transaction is rolled back and the messages are processed one by one, as they always are
// under ConsumerOptions.Concurrent. The results are those of the leading messages that are
// finished. Their offsets may be committed, also after an error.
func (c *Consumer) ProcessBatch(ctx context.Context, ms []Message, h Handler) ([]Result, error) {
	return c.processBatch(ctx, ms, h)
}

func (c *Consumer) processBatch(ctx context.Context, ms []Message, h anyHandler) ([]Result, error) {
	began := c.now()
	if err := h.check(c); err != nil {
		return nil, err
	}
	if err := c.renewHandlers(ctx); err != nil {
		return nil, err
	}
	plain := !slices.ContainsFunc(ms, func(m Message) bool { return m.check() != nil || c.mayBeFirstLateVersion(&m) })
	if plain && len(ms) > 1 && !c.opt.Concurrent {
		claims, err := c.applyBatchGuarded(ctx, ms, h)
		switch {
		case err != nil:
			return nil, err
		case claims != nil:
			return c.finishBatch(ctx, ms, claims, h, began)
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		}
	}
	results := make([]Result, 0, len(ms))
	for _, m := range ms {
		r, err := c.process(ctx, m, h)
		if err != nil {
			return results, err
		}
		results = append(results, r)
	}
	return results, nil
}

// applyBatchGuarded is applyBatch under the crash guard, which allows no batches while it watches the partition.
func (c *Consumer) applyBatchGuarded(ctx context.Context, ms []Message, h anyHandler) ([]claim, error) {
	first := &ms[0]
	if !c.isGuarded(first) {
		return c.applyBatch(ctx, ms, h), nil
	}
	guard, err := c.serialGuardOf(ctx, first)
	if err != nil || guard.isWatching() {
		return nil, err
	}
	entry, err := guard.enter(ctx, first)
	defer entry.pass.release()
	if err != nil {
		return nil, err
	}
	claims := c.applyBatch(ctx, ms, h)
	if guard.leave(ctx, first, entry, claims != nil) != nil {
		claims = nil
	}
	return claims, nil
}

// applyBatch applies the messages in one transaction. It returns nil if they must be processed
// one by one, which also attributes any error to its message.
func (c *Consumer) applyBatch(ctx context.Context, ms []Message, h anyHandler) []claim {
	defer c.logWhenSlow(ctx, &ms[0]).Stop()
	if repeats := c.peekRepeats(ctx, ms); repeats != nil {
		return repeats
	}
	tx, claims, err := c.beginAndClaim(ctx, ms)
	if err != nil {
		return nil
	}
	defer tx.rollback(ctx)
	applies := slices.ContainsFunc(claims, func(cl claim) bool { return cl.takesTurn() })
	for i, cl := range claims {
		parks := !cl.takesTurn() && !cl.isRepeat()
		commitsStaleID := applies && cl.verdict == isStale && c.storesID(&ms[i])
		if parks || cl.wasParked() || commitsStaleID || c.isNewStale(&ms[i], &cl) {
			return nil
		}
	}
	if !applies {
		return claims
	}
	lent, err := tx.lend(ctx)
	if err != nil {
		return nil
	}
	for i, cl := range claims {
		if cl.verdict == isNext && c.runHandler(ctx, lent, &ms[i], h) != nil {
			return nil
		}
	}
	if lent.commit(ctx) != nil {
		return nil
	}
	return claims
}

// finishBatch reports the results of a committed batch, and applies the parked events that waited for it.
func (c *Consumer) finishBatch(ctx context.Context, ms []Message, claims []claim, h anyHandler, began time.Time) ([]Result, error) {
	results := make([]Result, len(ms))
	for i, cl := range claims {
		r := Result{Message: ms[i], Position: cl.previousVersion()}
		r.Outcome, _ = cl.outcome()
		if r.Outcome == Applied {
			r.Attempts = 1
		}
		results[i] = c.report(r, began)
	}
	for i, cl := range claims {
		if !cl.mayUnblock() {
			continue
		}
		if err := c.releaseFollowers(ctx, &ms[i], h); err != nil {
			return results[:i], err
		}
	}
	return results, nil
}
