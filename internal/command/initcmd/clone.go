package initcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/slot"
)

// "walpost init --copy" declares a database a clone.

// leaveToOriginal is for "init --copy", after which nothing is published any more that waits here in quarantine or
// in a gap. On the wrong database that would be lost. So it refuses while a relay publishes from this one, and wants
// a reason where something waits, which it logs. ended is to be called with the outcome.
func leaveToOriginal(ctx context.Context, a *command.App, cfg *config.Config, reason string) (ended func(error), err error) {
	ended = func(error) {}
	err = a.Run(ctx, cfg, command.Spec{Purpose: "init"}, func(s *command.Session) error {
		if err := refuseOriginal(ctx, s); err != nil {
			return err
		}
		entry, err := logAbandoned(ctx, s, reason)
		if entry != nil {
			ended = func(failed error) { s.LogOutcome(ctx, entry, "this database is marked as a clone", failed) }
		}
		return err
	})
	return ended, err
}

// refuseOriginal is an error if the slot belongs to another database, or if a relay is connected.
func refuseOriginal(ctx context.Context, s *command.Session) error {
	name := s.Config.Postgres.Slot
	info, err := s.Source.Inspect(ctx, s.Conn)
	if err != nil {
		return err
	}
	if info.Database != "" && info.Database != s.Conn.Config().Database { // a relay of that slot is the original's
		return &problem.Error{
			Code: cli.Decision, Err: fmt.Errorf("slot %q belongs to database %q, and slot names are unique across a server", name, info.Database),
			Fix: problem.Plain("leave that database's relay running; run this again with a different --slot, and use that name for the clone's relay"),
		}
	}
	var users []slot.User
	for range 50 { // the server notices after a moment that a relay has gone
		if users, err = slot.Users(ctx, s.Conn, name); err != nil {
			return err
		}
		if len(users) == 0 {
			break
		}
		time.Sleep(100 * time.Millisecond)
	}
	if len(users) > 0 {
		return &problem.Error{
			Code: cli.Decision, Err: fmt.Errorf("a relay of slot %q is connected: %s (PID %d). This database may be the original rather than the clone", name, users[0].Application, users[0].PID),
			Fix: problem.Plain("check that --dsn points to the clone; if it does, stop that relay and run this again"),
		}
	}
	return nil
}

// logAbandoned logs the quarantined events and open gaps that the clone will never publish. It returns nil if there
// are none, or if there is no log.
func logAbandoned(ctx context.Context, s *command.Session, reason string) (*checkpoint.Operation, error) {
	gaps, err := checkpoint.OpenGaps(ctx, s.Conn, s.Config.Postgres.Slot)
	var q *checkpoint.QuarantineSummary
	if err == nil {
		q, err = checkpoint.ReadQuarantine(ctx, s.Conn, s.Config.Postgres.Slot)
	}
	if err != nil || len(gaps) == 0 && q.Events == 0 {
		return nil, command.OptionalStore(err)
	}
	given := fmt.Sprintf("%s in quarantine and %s", words.Plural(q.Events, "event"), words.Plural(int64(len(gaps)), "open gap"))
	if reason == "" {
		return nil, &problem.Error{
			Code: cli.Decision, Err: fmt.Errorf("this database has %s, and would never publish them", given),
			Fix: problem.If("this is the original",
				`run %q. If it is the clone, add --reason "staging" to confirm that it never publishes these events`, walpost.InitOriginal),
		}
	}
	entry, err := s.LogPlan(ctx, command.Operation{Reason: reason, Plan: []string{"leave to the original database, and never publish from this clone: " + given}})
	if err != nil {
		return nil, command.OptionalStore(err) // the operator log is missing, and init is about to create it
	}
	return entry, nil
}
