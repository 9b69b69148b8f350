package drill

import (
	"context"
	"strings"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/outbox"
)

// What the topic takes at first, and an event that is too large for that.
const (
	smallLimit = 50_000
	largeEvent = 100_000
	wideLimit  = 1_000_000
)

// replayFromQuarantine writes an event that the topic does not take between others of its
// aggregate and of others, mends the topic, and publishes everything once more.
func replayFromQuarantine(ctx context.Context, a *arena, r *Report) error {
	var there bool
	if err := a.conn.QueryRow(ctx, "select to_regclass('walpost.quarantine') is not null").Scan(&there); err != nil {
		return err
	}
	if !there {
		return problem.New("this drill needs the table walpost.quarantine, which does not exist", problem.Do("%q creates it", walpost.Init))
	}
	if err := a.broker.limit(ctx, smallLimit); err != nil {
		return err
	}
	if err := a.warmUp(ctx, a.opt.Events/2); err != nil {
		return err
	}
	large := func(int) string { return `{"pad":"` + strings.Repeat("x", largeEvent) + `"}` }
	if err := writePayloads(ctx, a.conn, a.name, 1, nil, large); err != nil { // of aggregate a0
		return err
	}
	later := a.opt.Events - a.opt.Events/2
	if err := write(ctx, a.conn, a.name, later, nil); err != nil {
		return err
	}
	held := (later + aggregates - 1) / aggregates // each aggregate has as many events, a0 too
	if err := a.heldBack(ctx, r, held); err != nil {
		return err
	}
	if a.opt.tamper.beforeRetry != nil {
		if err := a.opt.tamper.beforeRetry(ctx, a); err != nil {
			return err
		}
	}
	if err := a.broker.limit(ctx, wideLimit); err != nil {
		return err
	}
	// A broker takes the new limit a moment after it has said so.
	if _, err := a.await(ctx, a.opt.patience, func() (bool, error) {
		if _, err := checkpoint.Retry(ctx, a.conn, a.source(), checkpoint.Selection{}); err != nil {
			return false, err
		}
		q, err := checkpoint.ReadQuarantine(ctx, a.conn, a.source())
		return err == nil && q.Events == 0, err
	}); err != nil {
		return err
	}
	if err := a.delivered(ctx, r, nil); err != nil {
		return err
	}
	if _, err := a.consume(ctx, outbox.ConsumerOptions{}, "group"); err != nil {
		return err
	}
	if err := a.replay(ctx); err != nil {
		return err
	}
	total, _, err := a.broker.ends(ctx)
	if err != nil {
		return err
	}
	r.equal("records after replaying all events", 2*(a.opt.Events+1), total)
	t, err := a.consume(ctx, outbox.ConsumerOptions{}, "reset")
	if err != nil {
		return err
	}
	r.equal("records that the consumer recognised as duplicates", total, t.known.Load())
	return a.effects(ctx, r)
}

// heldBack waits until the relay has dealt with everything, and says what it holds.
func (a *arena) heldBack(ctx context.Context, r *Report, held int) error {
	if err := a.movesOn(ctx, r); err != nil {
		return err
	}
	q, err := checkpoint.ReadQuarantine(ctx, a.conn, a.source())
	if err != nil {
		return err
	}
	r.equal("events in quarantine: the refused one, and the later ones of its aggregate", held+1, q.Events)
	got, err := a.broker.read(ctx)
	if err != nil {
		return err
	}
	r.equal("events of other aggregates, and older ones, that arrive meanwhile", a.opt.Events-held, len(got))
	return nil
}

// replay runs the child that publishes everything again.
func (a *arena) replay(ctx context.Context) error {
	c, err := a.runChild(ctx, RoleReplay, 0)
	if err != nil {
		return err
	}
	if c.err != nil {
		return failure("the replay failed: "+lastLine(c.log.String()), c.err, "the role needs SELECT on the outbox table")
	}
	return nil
}
