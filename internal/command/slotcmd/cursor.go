package slotcmd

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/internal/source/readers"
	"github.com/walpost/walpost/slot"
)

// drainCursor waits until a cursor has published every committed row.
func (r *slotRun) drainCursor(ctx context.Context, wait time.Duration, plan bool) error {
	if err := source.CheckCursor(ctx, r.Conn, r.Config); err != nil {
		return err
	}
	op := command.Operation{OnlyPlan: plan, Plan: []string{"publish every committed event, with a relay in this process if none is running"}}
	began := words.Stamp(time.Now())
	return r.Operate(ctx, op, func(ctx context.Context, _ string) (string, error) {
		outcome, _, err := r.WithRelay(ctx, func(ctx context.Context) (string, error) {
			if _, done, err := r.awaitReader(ctx, r.info.Name, wait); err != nil {
				return "", err
			} else if !done {
				return "", &problem.Error{
					Code: cli.Failure, Err: fmt.Errorf("the cursor still has unpublished events after %s", wait),
					Fix: problem.Do("%q shows what delays the relay; nothing is lost, and drain can be run again", walpost.Status),
				}
			}
			return r.published(ctx, began)
		})
		return outcome, err
	})
}

// dropCursor deletes a cursor whose events are published, by itself or by its successor.
func (r *slotRun) dropCursor(ctx context.Context) error {
	name := r.info.Name
	if err := source.CheckCursor(ctx, r.Conn, r.Config); err != nil {
		return err
	}
	if r.flags.Gap {
		return cli.UsageError("--leave-gap needs a replication slot", problem.Do("%q publishes the cursor's events", walpost.Drain))
	}
	cursor, err := r.awaitLeaseEnd(ctx)
	if err != nil {
		return err
	}
	rows, err := r.countCursorRows(ctx)
	if err != nil {
		return err
	}
	q, err := r.Quarantine(ctx)
	if err != nil {
		return err
	}
	gaps, err := checkpoint.OpenGaps(ctx, r.Conn, name)
	if err != nil {
		return err
	}
	if (q.Events > 0 || len(gaps) > 0) && !r.flags.Skip && !r.flags.Plan {
		return &problem.Error{
			Code: cli.Decision, Err: fmt.Errorf("cursor %q has quarantined events or an open gap", name),
			Fix: problem.Do("resolve them as %q shows; for the last resort (--skip-undelivered), see docs/operator-commands.md#drain-and-drop",
				walpost.Status),
		}
	}
	op := command.Operation{Reason: r.flags.Reason, GivesUp: rows > 0, OnlyPlan: r.flags.Plan, Plan: append([]string{fmt.Sprintf("drop cursor %q", name)}, leaving(int(q.Events))...)}
	if rows > 0 {
		given := words.Plural(rows, "event") + " of " + cursor.Outbox
		if err := r.refuse(given); err != nil {
			return err
		}
		op.Plan = append(op.Plan, "give up "+given)
	}
	if err := command.RequireReason(r.flags.Reason, r.flags.Plan); err != nil {
		return err
	}
	return r.Operate(ctx, op, func(ctx context.Context, _ string) (string, error) {
		return fmt.Sprintf("cursor %q is dropped", name), checkpoint.SkipWAL(ctx, r.Conn, name, 0, checkpoint.SkippedWAL{Dropped: true}, func() error {
			tag, err := r.Conn.Exec(ctx, "delete from walpost.poll_cursor where source = $1 and epoch = $2", name, cursor.Epoch)
			if pg.SQLState(err) == pgerrcode.InsufficientPrivilege {
				return &problem.Error{Code: cli.Failure, Err: err, Fix: problem.Plain("run this as the owner of walpost's tables")}
			}
			if err == nil && tag.RowsAffected() == 0 {
				return cursorInUse(name)
			}
			return err
		})
	})
}

func cursorInUse(name string) error {
	return &problem.Error{Code: cli.Failure, Err: fmt.Errorf("cursor %q is in use", name), Fix: problem.Plain("stop every relay of this cursor and run this again")}
}

// awaitLeaseEnd returns the cursor once the lease of a killed relay has expired. It fails if a relay renews the lease.
func (r *slotRun) awaitLeaseEnd(ctx context.Context) (*checkpoint.Cursor, error) {
	var until time.Time
	for {
		c, err := checkpoint.ReadCursor(ctx, r.Conn, r.info.Name)
		switch {
		case err != nil, c != nil && !c.Held:
			return c, err
		case c == nil, !until.IsZero() && c.LeaseUntil.After(until):
			return nil, cursorInUse(r.info.Name)
		}
		until = c.LeaseUntil
		if err := retry.Wait(ctx, 200*time.Millisecond); err != nil {
			return nil, err
		}
	}
}

// countCursorRows counts the rows that neither the cursor nor its successor has published.
func (r *slotRun) countCursorRows(ctx context.Context) (int64, error) {
	before, err := r.newTransactionID(ctx)
	if err == nil {
		r.to, _, err = slot.Ended(ctx, r.Conn)
	}
	if err == nil {
		err = r.findSuccessor(ctx, r.Outbox.Named)
	}
	if err == nil && r.next != nil && r.next.proven {
		err = r.awaitSuccessor(ctx)
	}
	if err != nil {
		return 0, err
	}
	if r.next != nil && r.next.caughtUp {
		before = cmp.Or(r.next.from.StartXID, "0")
	}
	return readers.Unpublished(ctx, r.Conn, r.info.Name, before, math.MaxInt64)
}
