package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
	"github.com/walpost/walpost/internal/source/watch"
	"github.com/walpost/walpost/slot"
)

// A conversion of walpost's tables refuses to run beside any session that has a relay's application name. So an
// instance that finds outdated tables ends, and the process migrates, or waits for a migration, without one.

// migrateTimeout bounds one attempt to upgrade the tables.
const migrateTimeout = 20 * time.Second

// errVersionUnknown marks the error of a server that could not be asked for the version of the tables.
var errVersionUnknown = errors.New("cannot check walpost's tables")

// migrateBeforePolling returns an error if a polling instance must not start yet. It cannot be left to find that out
// itself, because a pooler would keep the name of its sessions after its end.
func (p *Process) migrateBeforePolling(ctx context.Context) error {
	if p.Config.Source != config.SourcePoll || p.Config.Sink != config.SinkKafka || p.Command != nil {
		return nil
	}
	switch err := p.migrate(ctx); {
	case errors.Is(err, checkpoint.ErrNeedsMigration):
		return err
	case slot.IsPassing(err):
		return fmt.Errorf("%w: %w", errVersionUnknown, err)
	}
	return nil // the instance reports a refused login
}

// migrate upgrades the tables if the role may. It returns checkpoint.ErrNeedsMigration if they stay outdated, and
// another error if their version is unknown.
func (p *Process) migrate(ctx context.Context) error {
	hosts, err := connection.Postgres(p.Config)
	if err != nil {
		return err
	}
	name := p.Config.Postgres.Slot
	application := "walpost/" + name + "/migrate"
	ctx, cancel := context.WithTimeout(ctx, migrateTimeout)
	defer cancel()
	store := checkpoint.NewStore(pg.Writable(ctx, hosts, name, application), name, application)
	defer store.Close(context.WithoutCancel(ctx))
	if p.Config.Source == config.SourcePoll {
		store.FollowCursor()
	}
	before, after, err := store.Migrate(ctx)
	outdated := after.CheckRelay()
	switch {
	case outdated != nil && err != nil:
		return problem.WithHint(fmt.Errorf("%w; the upgrade failed: %w", outdated, err), problem.RemedyOf(outdated))
	case outdated != nil:
		return outdated
	case err != nil && before.Version == 0:
		return err
	case after.Version > before.Version:
		p.Log.Info("upgraded walpost's tables", zap.Int("from", before.Version), zap.Int("to", after.Version))
	}
	return nil
}

// awaitMigration repeats migrate until an instance may start, or intake or hard ends. Meanwhile it shows the cause and
// the slot, and runs the WAL guard, which calls outOfRoom.
func (p *Process) awaitMigration(intake, hard context.Context, cause error, outOfRoom func()) {
	ctx, cancel := context.WithCancel(intake)
	defer cancel()
	defer context.AfterFunc(hard, cancel)()

	guard := &watch.Guard{Config: p.Config, Metrics: p.options.Metrics[p.Config.Postgres.Slot], Log: p.Log, Changed: func() {}, OutOfRoom: outOfRoom}
	latest := func() slot.Observation {
		_, shown := p.endpoint.wait()
		return slot.Observation{At: shown.SlotAt, Info: shown.Slot}
	}
	jobs := job.Runner{
		Jobs:     []job.Job{guard.Job(latest)},
		Role:     func() job.Role { return job.Detached },
		InOutage: func() bool { return true },
		Log:      p.Log,
	}
	_ = jobs.Run(ctx, ctx, func(_, _ context.Context) error {
		p.repeatMigration(ctx, cause, guard)
		return nil
	})
}

// repeatMigration is the loop of awaitMigration. Its first pause lets the last instance's sessions end.
func (p *Process) repeatMigration(ctx context.Context, cause error, guard *watch.Guard) {
	pace := retry.Backoff{Min: 250 * time.Millisecond, Max: 5 * time.Second}
	var warned health.Code
	var warnedAt time.Time
	p.showMigrationWait(cause)
	for retry.Wait(ctx, pace.Next()) == nil {
		err := p.migrate(ctx)
		if err == nil || ctx.Err() != nil {
			return
		}
		if reason := p.showMigrationWait(err); reason != warned || time.Since(warnedAt) > time.Minute {
			warned = reason
			warnedAt = time.Now()
			p.Log.Warn("cannot start yet", Outcome{Reason: reason, Err: err}.logFields()...)
		}
		inspecting, cancel := context.WithTimeout(ctx, health.Silence)
		if d, err := p.inspect(inspecting); err == nil {
			p.endpoint.showSlot(d)
		}
		cancel()
		p.endpoint.showGuard(guard.Status())
	}
}

// showMigrationWait shows an error of migrate on the endpoint, and returns its reason.
func (p *Process) showMigrationWait(err error) health.Code {
	reason := health.SchemaOutdated
	if !errors.Is(err, checkpoint.ErrNeedsMigration) {
		reason = health.PostgresFinding(err).Code
	}
	p.endpoint.showWait(diagnose.ForStart, reason, err)
	return reason
}
