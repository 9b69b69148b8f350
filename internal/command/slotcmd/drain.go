package slotcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/slot"
)

// "walpost drain" waits until the slot has confirmed everything that is committed.

// drain waits until every committed event is in Kafka or quarantined. It runs a relay if none is running.
func (r *slotRun) drain(ctx context.Context, wait time.Duration, plan bool) error {
	if checkpoint.IsCursor(r.info.Name) {
		return r.drainCursor(ctx, wait, plan)
	}
	if err := slot.CheckSlot(r.info, r.SlotConn.Config().Database); err != nil {
		return err
	}
	if err := r.RefuseForeignSlot(ctx); err != nil {
		return err
	}
	op := command.Operation{Plan: []string{fmt.Sprintf("publish every event up to %s, the current end of the WAL; the slot is %s behind", r.info.CurrentLSN, words.Size(r.info.LagBytes))}}
	if !r.info.Active {
		op.Plan = append(op.Plan, "run a relay in this process, unless another relay acquires the slot first")
	}
	q, err := r.Quarantine(ctx)
	if err != nil {
		return err
	}
	if q.Events > 0 {
		op.Plan = append(op.Plan, fmt.Sprintf("do not wait for %s in quarantine", words.Plural(q.Events, "event")))
	}
	if plan {
		return r.PrintSteps(op.Plan)
	}
	if err := r.RefuseOtherKafka(ctx, r.SlotConn, r.info); err != nil {
		return err
	}
	alone := false
	err = r.Operate(ctx, op, func(ctx context.Context, _ string) (outcome string, err error) {
		outcome, alone, err = r.WithRelay(ctx, func(ctx context.Context) (string, error) { return r.drained(ctx, wait) })
		return outcome, err
	})
	if err == nil && alone {
		err = r.moveToEnd(ctx)
	}
	return err
}

// drained waits until the slot has confirmed everything up to now.
func (r *slotRun) drained(ctx context.Context, wait time.Duration) (string, error) {
	began := time.Now()
	end, _, err := slot.EndedWithin(ctx, r.Conn, min(max(wait, time.Second), slot.FlushWait)) // a standby may lack the newest events
	if err != nil {
		return "", err
	}
	p := cli.NewProgress(r.Stderr, func(n int64) string { return words.Size(&n) })
	defer p.End()
	for asked := time.Now(); ; {
		info, err := slot.Inspect(ctx, r.SlotConn, r.info.Name)
		if err == nil {
			err = slot.CheckSlot(info, r.SlotConn.Config().Database)
		}
		if err != nil {
			return "", err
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
				Code: cli.Failure, Err: fmt.Errorf("the slot is at %s after %s, and has not reached %s", at, wait, end),
				Fix: problem.Do("%q shows what delays the relay; nothing is lost, and drain can be run again", walpost.Status),
			}
			for _, p := range r.holding(ctx) {
				late.Err, late.Fix = fmt.Errorf("%w: %w", late.Err, p), problem.RemedyOf(p).Then("nothing is lost, and drain can be run again")
			}
			if r.Running != nil {
				p.Note(fmt.Sprintf("timed out after %s; stopping this command's relay, which waits up to %s for the events in flight (relay.drain_timeout)", wait, r.Config.Relay.DrainTimeout))
			}
			return "", late
		case !info.Active && time.Since(began) > 5*time.Second:
			p.Note("no relay is streaming from the slot yet")
		case time.Since(asked) > 3*time.Second:
			asked = time.Now()
			if list := r.holding(ctx); len(list) > 0 {
				p.Note(r.Textf("%s; %s", list[0].Error(), problem.RemedyOf(list[0])))
			} else if info.InRecovery && info.CurrentLSN < end {
				p.Note(r.Textf("the standby has not replayed the newest events yet; %s", slot.Lagging(ctx, r.SlotConn).Remedy()))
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
func (r *slotRun) awaitCompared(ctx context.Context, p *cli.Progress, wait time.Duration) error {
	for began := time.Now(); ; {
		live := r.QueryRelay(ctx, r.info) // first: the checkpoint tells of the comparison only when the relay has recovered
		recovers := live != nil && words.OrEmpty(live.Reason) == "recovering"
		left, err := r.Checkpoint(ctx)
		if err != nil {
			return err
		}
		if left == nil || left.Advanced == nil && !recovers {
			return nil
		}
		if time.Since(began) > wait {
			return &problem.Error{
				Code: cli.Findings, Err: errors.New("the slot is drained, but " + command.NotKnownYet + "the check for an advanced slot has not finished"),
				Fix: problem.Do("keep %q running until it logs the result of that check (ten minutes if it has no permission to read the tables or "+
					"topics), then run this again", walpost.Run),
			}
		}
		if left.Advanced != nil {
			p.Note("the relay is checking whether the slot was advanced before it started")
		}
		if err := retry.Wait(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
}

// holding asks the relay what holds it: the one in this process, or else the one that runs.
func (r *slotRun) holding(ctx context.Context) command.Problems {
	if live := r.QueryRelay(ctx, r.info); live != nil {
		return command.ProblemsOf(live.Faults())
	}
	return nil
}

// published says so, if it is true of all events.
func (r *slotRun) published(ctx context.Context, end string) (string, error) {
	gaps, denied, err := status.OpenGaps(ctx, r.Conn, r.info.Name)
	if err != nil {
		return "", err
	}
	if denied != nil {
		return "", &problem.Error{Code: cli.Findings, Err: fmt.Errorf("the slot is drained up to %s, but %w", end, denied), Fix: problem.RemedyOf(denied)}
	}
	r.Source.DescribeGaps(gaps)
	if len(gaps) > 0 {
		return "", &problem.Error{Code: cli.Findings, Err: fmt.Errorf("the slot is drained up to %s, but %w", end, command.GapProblem(gaps[0])), Fix: gaphint.Remedy(gaps[0])}
	}
	q, err := r.Quarantine(ctx)
	if err != nil {
		return "", err
	}
	if q.Events > 0 {
		return r.Textf("everything up to %s is published, except for %s in quarantine: see %q",
			end, words.Plural(q.Events, "event"), walpost.QuarantineList), nil
	}
	return "everything up to " + end + " is published", nil
}

// ownWAL is more than what a relay and this command write at their ends.
const ownWAL = 64 << 10

// moveToEnd moves a slot that is not in use past the last transaction of the relay, and then
// past the one that notes this. pg_upgrade refuses a slot after which a transaction was
// committed. moveToEnd does nothing if the application goes on writing.
func (r *slotRun) moveToEnd(ctx context.Context) (err error) {
	if err = r.awaitIdle(ctx); err != nil {
		return nil // the next relay has the slot already
	}
	for _, last := range []bool{false, true} {
		if err := r.look(ctx); err != nil || !r.counted || r.events > 0 || r.passed != nil || r.to <= r.from || last && r.to > r.from+ownWAL {
			return err
		}
		advance := func() error {
			_, err := slot.Advance(ctx, r.SlotConn, r.info.Name, r.to)
			return err
		}
		if last {
			err = advance()
		} else {
			r.skipped.Ahead = ownWAL
			err = checkpoint.SkipWAL(ctx, r.Conn, r.info.Name, r.from, r.skipped, advance)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitIdle waits for the server, which notices after a moment that the relay has gone.
func (r *slotRun) awaitIdle(ctx context.Context) (err error) {
	for range 50 {
		if err = r.idle(ctx); err == nil {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	return err
}
