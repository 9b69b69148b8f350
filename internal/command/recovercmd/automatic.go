package recovercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/jackc/pgerrcode"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

const (
	// maxHourlyRecoveries limits automatic recoveries. A slot that is lost more often has a cause that a new one does not fix.
	maxHourlyRecoveries = 2
	// attemptTimeout bounds an attempt whose server stops responding.
	attemptTimeout = 2 * time.Minute
)

// Automatic is a relay's recovery from one loss of its slot, with postgres.on_lost_slot: recover. Fill the exported fields.
type Automatic struct {
	App    command.App
	Config *config.Config
	Log    *zap.Logger

	clones relay.CloneJudge
}

// Postponed is the error of an attempt that should be repeated.
type Postponed struct {
	Reason health.Code
	Err    error
}

func (p *Postponed) Error() string { return p.Err.Error() }

// Unwrap returns the cause.
func (p *Postponed) Unwrap() error { return p.Err }

// Attempt recreates the slot unless it is usable, and leaves the backfill to the next instance. Any error other than
// *Postponed needs an operator.
func (a *Automatic) Attempt(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	app, cfg := a.App, *a.Config
	app.Stdout, app.Stderr = io.Discard, io.Discard // a relay writes only its log
	app.Command, app.Arguments = "walpost recover", nil
	err := app.Run(ctx, &cfg, command.Spec{Purpose: "recover", Server: command.SlotAndPrimary}, func(s *command.Session) error {
		r := &recovering{Session: s}
		err := r.withSlotLock(ctx, func() error { return a.recreateSlot(ctx, r) })
		if err != nil && r.lostPrimary() {
			return &Postponed{health.PostgresUnreachable, err}
		}
		return err
	})
	if _, postponed := errors.AsType[*Postponed](err); postponed || errors.Is(err, pg.ErrTwoPrimaries) {
		return err
	}
	switch state := catalog.SQLState(err); {
	case pg.IsLocked(err), state == pgerrcode.LockNotAvailable, state == pgerrcode.QueryCanceled, errors.Is(err, catalog.ErrInUse): // as behind an open transaction
		return &Postponed{health.SlotMissing, err}
	case state == pgerrcode.TooManyConnections: // this wait is not announced, which frees a connection
		return &Postponed{health.TooManyConnections, err}
	case pg.IsPassing(err):
		return &Postponed{health.PostgresUnreachable, err}
	}
	return err
}

// lostPrimary reports whether the session's connection has broken, or leads to a standby that may be promoted next.
// A refusal then proves nothing. A standby that has lost its own slot is no such case.
func (r *recovering) lostPrimary() bool {
	onStandby := r.Conn.PgConn().ParameterStatus("in_hot_standby") == "on"
	return r.Conn.IsClosed() || onStandby && !errors.Is(slot.CheckSlot(r.SlotInfo, r.ConnConfig.Database), slot.ErrLost)
}

// recreateSlot runs under the slot's lock.
func (a *Automatic) recreateSlot(ctx context.Context, r *recovering) error {
	if slot.CheckSlot(r.info, r.ConnConfig.Database) == nil {
		return nil // another relay, an operator or Patroni was first
	}
	if err := r.examine(ctx); err != nil {
		return err
	}
	if err := r.refuseTwoPrimaries(ctx); err != nil {
		return err
	}
	last, err := r.requireOwnCheckpoint(ctx)
	if err != nil {
		return err
	}
	ruleOutClone := func(ctx context.Context) error { return a.ruleOutClone(ctx, r, last) }
	for _, refuse := range []func(context.Context) error{
		ruleOutClone, r.refuseChoices, r.refuseReplaced, r.refuseRepeatedLoss, r.RefuseNewKafka, r.refuseNewSlot,
	} {
		if err := refuse(ctx); err != nil {
			return err
		}
	}
	// GivesUp requires the log entry, on which the ticket and the hourly limit depend.
	op := command.Operation{Plan: []string{r.making()}, Reason: stored.AutomaticRecovery, GivesUp: true}
	return r.Operate(ctx, op, func(ctx context.Context, _ string) (string, error) {
		gaps := slices.DeleteFunc(r.gaps, func(g checkpoint.Gap) bool {
			return !stored.KindOf(g.Reason).OfLostSlot || g.To > 0 && g.Backfill.Published
		})
		if _, err := checkpoint.RequestRefill(ctx, r.Conn, r.Config.Postgres.Slot, gaps, checkpoint.Wanted{}); err != nil {
			return "", pg.Describe(err)
		}
		if err := r.replaceSlot(ctx, true); err != nil {
			return "", err
		}
		a.Log.Warn("recreated the lost slot", zap.Error(r.slotErr), zap.Stringer("hint", problem.Do("run %q after the backfill", walpost.Verify)))
		return "the slot is recreated, and the relay backfills the gap", nil
	})
}

// refuseTwoPrimaries is an error while the DSN leads to two primaries, whichever has the slot.
func (r *recovering) refuseTwoPrimaries(ctx context.Context) error {
	if older := pg.OlderPrimaries(ctx, r.given, r.Application); len(older) > 0 {
		return &problem.Error{
			Err: pg.ErrTwoPrimaries, Text: "a second primary is running at " + older[0].Address,
			Fix: problem.Plain("save the outbox rows that exist only on the primary that applications no longer use, and stop that server"),
		}
	}
	return pg.NewHosts(r.given, r.Config.Postgres.Slot, r.Application).Locate(ctx)
}

// requireOwnCheckpoint returns the checkpoint if it shows what this slot has published on this cluster, and that the
// slot is still wanted.
func (r *recovering) requireOwnCheckpoint(ctx context.Context) (*checkpoint.Checkpoint, error) {
	last, err := r.Checkpoint(ctx)
	switch {
	case err != nil:
		return nil, err
	case last == nil || last.PublishedBefore == "":
		return nil, errors.New("no checkpoint shows which events this slot has published")
	case last.SystemID != r.info.SystemID || last.LSN > 0 && !last.Original:
		return nil, errors.New("the checkpoint comes from another cluster or from a dump")
	case last.Publication == "":
		return nil, fmt.Errorf("the slot was dropped with %q, or was never used", walpost.SlotDrop)
	}
	return last, nil
}

// refuseChoices is an error where the command would need a flag or a grant, or would leave more to do than a backfill.
func (r *recovering) refuseChoices(ctx context.Context) error {
	snapshot, err := status.ReadSnapshot(ctx, r.SlotConn, r.info, true)
	switch {
	case err != nil:
		return pg.Describe(err)
	case snapshot != "":
		return fmt.Errorf("the initial snapshot is %s", snapshot)
	case r.Config.Messages():
		return errors.New("logical messages cannot be backfilled")
	case r.info.BeyondWAL:
		return errors.New("the slot is newer than the server's data, as after a restore")
	case r.ask() != nil:
		return errors.New("several gaps are open, and --gap must select among them")
	case slices.ContainsFunc(r.gaps, func(g checkpoint.Gap) bool { return !g.Only && g.Backfill.Outcome == checkpoint.NeedsFrom }):
		return errors.New("an open gap needs --from")
	}
	return r.refuseUnreadable()
}

// refuseReplaced is an error if another slot or cursor publishes the same events, or has done so more recently.
func (r *recovering) refuseReplaced(ctx context.Context) error {
	group, err := r.Readers(ctx, r.tables)
	if err != nil {
		return err
	}
	for _, peer := range group.Peers() {
		if peer.Active || peer.SavedAt.After(group.Own.SavedAt) {
			return problem.New(peer.String()+" has replaced this slot", "run the relay with "+group.Flags(peer))
		}
	}
	return nil
}

// refuseRepeatedLoss is an error if the hourly limit of automatic recoveries is reached.
func (r *recovering) refuseRepeatedLoss(ctx context.Context) error {
	recent, err := status.ListRecoveries(ctx, r.Conn, r.Config.Postgres.Slot, time.Hour, stored.AutomaticRecovery)
	if err != nil {
		return pg.Describe(err)
	}
	recent = slices.DeleteFunc(recent, func(attempt status.Recovery) bool { return !attempt.Completed })
	if len(recent) >= maxHourlyRecoveries {
		return problem.New(fmt.Sprintf("the slot was already recreated %d times within the last hour", len(recent)),
			problem.Do("find out why the slot keeps getting lost, then run %q", walpost.Recover))
	}
	return nil
}
