package ops

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/health"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// "walpost init --copy" declares a database a clone.

// leaveToOriginal is for "init --copy", after which nothing is published any more that waits here in quarantine or
// in a gap. On the wrong database that would be lost. So it refuses while a relay publishes from this one, and wants
// a reason where something waits, which it logs. ended is to be called with the outcome.
func (a *App) leaveToOriginal(ctx context.Context, cfg *config.Config, reason string) (ended func(error), err error) {
	name := cfg.Postgres.Slot
	conn, err := a.operatorConn(ctx, cfg, "init")
	if err != nil {
		return nil, err
	}
	closeConn := func() { _ = conn.Close(context.WithoutCancel(ctx)) }
	defer func() {
		if err != nil {
			closeConn()
		}
	}()
	info, err := Inspect(ctx, conn, cfg)
	if err != nil {
		return nil, Exit(err)
	}
	if info.Database != "" && info.Database != conn.Config().Database { // a relay of that slot is the original's
		return nil, &problem.Error{
			Code: cli.Decision, Err: fmt.Errorf("slot %q belongs to database %q, and all databases of a server share the names of slots", name, info.Database),
			HintText: "leave that database's relay running; run this again with --slot and another name, and give the copy's relay the same",
		}
	}
	var users []slot.User
	for range 50 { // the server notices after a moment that a relay has gone
		if users, err = slot.Users(ctx, conn, name); err != nil {
			return nil, Exit(err)
		}
		if len(users) == 0 {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	if len(users) > 0 {
		return nil, &problem.Error{
			Code: cli.Decision, Err: fmt.Errorf("a relay of slot %q is connected: %s (PID %d). This may be the original, and not the copy", name, users[0].Application, users[0].PID),
			HintText: "look whether --dsn names the copy; if it does, stop that relay, and run this again",
		}
	}
	gaps, err := checkpoint.OpenGaps(ctx, conn, name)
	var q *checkpoint.QuarantineSummary
	if err == nil {
		q, err = checkpoint.ReadQuarantine(ctx, conn, name)
	}
	if errors.Is(err, checkpoint.ErrNoStore) {
		closeConn()
		return func(error) {}, nil
	}
	if err != nil {
		return nil, Exit(pg.Describe(err))
	}
	if len(gaps) == 0 && q.Events == 0 {
		closeConn()
		return func(error) {}, nil
	}
	given := fmt.Sprintf("%s in quarantine and %s", health.Plural(q.Events, "event"), health.Plural(int64(len(gaps)), "open gap"))
	if reason == "" {
		return nil, &problem.Error{
			Code: cli.Decision, Err: fmt.Errorf("this database has %s, and would never publish them", given),
			HintText: `if it is the copy, say why: --reason "staging"; if it is the original: "walpost init --original"`,
		}
	}
	op := Operation{Reason: reason, Plan: []string{"leave to the original, and never publish from here: " + given}}
	entry := op.entry(a, name)
	if err := entry.Log(ctx, conn, ""); errors.Is(err, checkpoint.ErrNoStore) {
		closeConn()
		return func(error) {}, nil // an older release has left no log, which init makes now
	} else if err != nil {
		return nil, Exit(pg.Describe(err))
	}
	return func(failed error) {
		defer closeConn()
		a.logOutcome(ctx, conn, entry, "this database is a copy", failed)
	}, nil
}
