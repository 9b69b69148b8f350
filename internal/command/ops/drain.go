package ops

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/observe/health"
	"github.com/walpost/walpost/internal/observe/status"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// "walpost drain" waits until the slot has confirmed everything that is committed.

func (a *App) Drain(ctx context.Context, wait time.Duration, plan bool) error {
	r, done, err := a.onSlot(ctx, &SlotOptions{Wait: 30 * time.Second})
	if err != nil {
		return err
	}
	defer done()
	if err := slot.CheckSlot(r.info, r.conn.Config().Database); err != nil {
		return Exit(err)
	}
	if err := r.checkOwner(ctx); err != nil {
		return err
	}
	op := Operation{Plan: []string{fmt.Sprintf("publish every event up to %s, which is now the end of the WAL; the slot is %s behind", r.info.CurrentLSN, health.Size(r.info.LagBytes))}}
	if !r.info.Active {
		op.Plan = append(op.Plan, "take the slot for that, with a relay in this process, unless another one starts first")
	}
	left, err := r.inQuarantine(ctx)
	if err != nil {
		return err
	}
	if left > 0 {
		op.Plan = append(op.Plan, fmt.Sprintf("do not wait for %s in quarantine", health.Plural(left, "event")))
	}
	if plan {
		return a.PrintSteps(op.Plan)
	}
	if err := a.refuseOtherKafka(ctx, r.conn, r.cfg, r.info); err != nil {
		return err
	}
	alone := false
	err = a.operate(ctx, r.checkpointConn, r.info.Name, op, func(ctx context.Context, _ string) (outcome string, err error) {
		outcome, alone, err = a.withRelay(ctx, r.conn, func(ctx context.Context) (string, error) { return r.drained(ctx, wait) })
		return outcome, err
	})
	if err == nil && alone {
		err = r.moveToEnd(ctx)
	}
	return err
}

// drained waits until the slot has confirmed everything up to now.
func (r *SlotRun) drained(ctx context.Context, wait time.Duration) (string, error) {
	began := time.Now()
	end, _, err := slot.EndedWithin(ctx, r.checkpointConn, min(max(wait, time.Second), slot.FlushWait)) // a standby may lack the newest events
	if err != nil {
		return "", Exit(err)
	}
	p := cli.NewProgress(r.app.Stderr, func(n int64) string { return health.Size(&n) })
	defer p.End()
	for asked := time.Now(); ; {
		info, err := slot.Inspect(ctx, r.conn, r.info.Name)
		if err == nil {
			err = slot.CheckSlot(info, r.conn.Config().Database)
		}
		if err != nil {
			return "", Exit(err)
		}
		at := *info.ConfirmedFlushLSN
		switch {
		case at >= end:
			if err := r.awaitCompared(ctx, p, min(wait, comparesWithin)); err != nil {
				return "", err
			}
			return r.published(ctx, end.String())
		case time.Since(began) > wait:
			late := &problem.Error{
				Code: cli.Failure, Err: fmt.Errorf("the slot is at %s after %s, and not at %s", at, wait, end),
				HintText: `"walpost status" says what holds the relay; nothing is lost, and drain can be run again`,
			}
			for _, p := range r.holding(ctx) {
				late.Err, late.HintText = fmt.Errorf("%w: %w", late.Err, p), problem.Hint(p)+"; nothing is lost, and drain can be run again"
			}
			if r.app.Running != nil {
				p.Note(fmt.Sprintf("%s have passed; the relay of this command stops, and waits up to %s for the events in flight (relay.drain_timeout)", wait, r.cfg.Relay.DrainTimeout))
			}
			return "", late
		case !info.Active && time.Since(began) > 5*time.Second:
			p.Note("no relay streams from the slot yet")
		case time.Since(asked) > 3*time.Second:
			asked = time.Now()
			if list := r.holding(ctx); len(list) > 0 {
				p.Note(list[0].Error() + "; " + problem.Hint(list[0]))
			} else if info.InRecovery && info.CurrentLSN < end {
				p.Note("the standby has not replayed the newest events yet; " + slot.Lagging(ctx, r.conn).HintText)
			}
		}
		p.Show("WAL", int64(at-*r.info.ConfirmedFlushLSN), int64(end-*r.info.ConfirmedFlushLSN))
		if err := retry.Wait(ctx, 200*time.Millisecond); err != nil {
			return "", err
		}
	}
}

// comparesWithin is how long drain waits for a comparison. The relay tries one for ten minutes where it lacks a right.
const comparesWithin = 2 * time.Minute

// awaitCompared waits until the relay knows whether the slot was advanced before its start. It notes the gap first, if there is one.
func (r *SlotRun) awaitCompared(ctx context.Context, p *cli.Progress, wait time.Duration) error {
	for began := time.Now(); ; {
		live := r.app.askRelay(ctx, r.cfg, r.info) // first: the checkpoint tells of the comparison only when the relay has recovered
		recovers := live != nil && orEmpty(live.Reason) == "recovering"
		left, err := checkpoint.Read(ctx, r.checkpointConn, r.info.Name)
		if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
			return Exit(pg.Describe(err))
		}
		if left == nil || left.Advanced == nil && !recovers {
			return nil
		}
		if time.Since(began) > wait {
			return &problem.Error{
				Code: cli.Findings, Err: errors.New("the slot is drained, but " + NotKnownYet + notCompared),
				HintText: `let "walpost run" run until its log says what it has found, which takes ten minutes if it may not read the tables or topics; then run this again`,
			}
		}
		if left.Advanced != nil {
			p.Note("the relay looks whether the slot was advanced before its start")
		}
		if err := retry.Wait(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
}

const notCompared = "no relay has found out yet whether the slot was advanced past events"

// holding asks the relay what holds it: the one in this process, or else the one that runs.
func (r *SlotRun) holding(ctx context.Context) Problems {
	if live := r.app.askRelay(ctx, r.cfg, r.info); live != nil {
		return ProblemsOf(live.Findings())
	}
	return nil
}

// published says so, if it is true of all events.
func (r *SlotRun) published(ctx context.Context, end string) (string, error) {
	gaps, denied, err := status.OpenGaps(ctx, r.checkpointConn, r.info.Name)
	if err != nil {
		return "", Exit(err)
	}
	if denied != nil {
		return "", &problem.Error{Code: cli.Findings, Err: fmt.Errorf("the slot is drained up to %s, but %w", end, denied), HintText: problem.Hint(denied)}
	}
	if r.cfg.Messages() {
		checkpoint.OfMessages(gaps)
	}
	if len(gaps) > 0 {
		return "", &problem.Error{Code: cli.Findings, Err: fmt.Errorf("the slot is drained up to %s, but %w", end, GapProblem(gaps[0])), HintText: gaps[0].Hint()}
	}
	left, err := r.inQuarantine(ctx)
	if err != nil {
		return "", err
	}
	if left > 0 {
		return fmt.Sprintf(`everything up to %s is published, but for %d events in quarantine: "walpost quarantine list" shows them`, end, left), nil
	}
	return "everything up to " + end + " is published", nil
}

// inQuarantine counts the events there; 0 where there is no quarantine.
func (r *SlotRun) inQuarantine(ctx context.Context) (int64, error) {
	q, err := checkpoint.ReadQuarantine(ctx, r.checkpointConn, r.info.Name)
	if errors.Is(err, checkpoint.ErrNoStore) {
		return 0, nil
	}
	if err != nil {
		return 0, Exit(pg.Describe(err))
	}
	return q.Events, nil
}

// ownWAL is more than what a relay and this command write at their ends.
const ownWAL = 64 << 10

// moveToEnd moves a slot that is not in use past the last transaction of the relay, and then
// past the one that notes this. pg_upgrade refuses a slot after which a transaction was
// committed. moveToEnd does nothing if the application goes on writing.
func (r *SlotRun) moveToEnd(ctx context.Context) (err error) {
	if err = r.awaitIdle(ctx); err != nil {
		return nil // the next relay has the slot already
	}
	for _, last := range []bool{false, true} {
		if err := r.look(ctx); err != nil || !r.counted || r.events > 0 || r.passed != nil || r.to <= r.from || last && r.to > r.from+ownWAL {
			return err
		}
		advance := func() error {
			_, err := slot.Advance(ctx, r.conn, r.info.Name, r.to)
			return err
		}
		if last {
			err = advance()
		} else {
			r.skipped.Ahead = ownWAL
			err = checkpoint.SkipWAL(ctx, r.checkpointConn, r.info.Name, r.from, r.skipped, advance)
		}
		if err != nil {
			return Exit(err)
		}
	}
	return nil
}

// awaitIdle waits for the server, which notices after a moment that the relay has gone.
func (r *SlotRun) awaitIdle(ctx context.Context) (err error) {
	for range 50 {
		if err = r.idle(ctx); err == nil {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	return err
}
