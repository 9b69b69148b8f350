package startup

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgerrcode"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
)

// migrateTimeout bounds one attempt to upgrade the relay's tables.
const migrateTimeout = 10 * time.Second

// The values of Checks.migration.
const (
	migrationUnchecked = iota // the tables have not been read; the next session tries
	migrationFailed           // as on a lock; MigrationJob tries again, so that delivery does not wait
	migrationBlocked          // by an older relay, or the role does not own the tables; each session and MigrationJob try again
	migrationSettled          // the tables are up to date, or only "walpost init" can help
)

// migrate upgrades the relay's tables if the migration is in the given state, and warns if they stay
// outdated. The relay then publishes without a checkpoint until they are upgraded (I10). It reports whether
// it may have locked or changed the tables.
func (c *Checks) migrate(ctx context.Context, state int32) (touched bool) {
	was := c.migration.Load()
	if was != state && was != migrationBlocked || c.ReadOnly {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, migrateTimeout)
	defer cancel()
	before, after, err := c.Store.Migrate(ctx)
	if err != nil && before.Version == 0 {
		return false // the server does not answer, which the session reports
	}
	outdated := after.Check()
	switch {
	case after.Outdated() && (err == nil || pg.SQLState(err) == pgerrcode.ObjectInUse):
		if c.migration.Swap(migrationBlocked) != migrationBlocked {
			c.Log.Warn("walpost's tables are not up to date", zap.Error(errors.Join(outdated, err)), zap.Stringer("hint", problem.RemedyOf(outdated)))
		}
		return false
	case outdated != nil && err != nil:
		c.Log.Warn("cannot upgrade walpost's tables; retrying", zap.Error(err), zap.Stringer("hint", problem.RemedyOf(outdated)))
		c.migration.Store(migrationFailed)
		return true
	case outdated != nil:
		c.Log.Warn("walpost's tables are not up to date", zap.Error(outdated), zap.Stringer("hint", problem.RemedyOf(outdated)))
	case after.Version > before.Version:
		c.Log.Info("upgraded walpost's tables", zap.Int("from", before.Version), zap.Int("to", after.Version))
	}
	c.migration.Store(migrationSettled)
	return err != nil || after != before
}

// MigrationJob returns the job that periodically repeats a failed upgrade of the relay's tables. Outdated tables have
// a finding of their own.
func (c *Checks) MigrationJob() job.Job {
	run := func(ctx context.Context, _ *job.Turn) ([]health.Finding, error) {
		c.migrate(ctx, migrationFailed)
		return nil, nil
	}
	return job.Job{Name: "migration", When: job.Always, Every: c.Servers.Source.WatchInterval(), Run: run}
}
