package watch

import (
	"context"
	"maps"
	"time"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/record/tablecheck"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

const (
	updatesTimeout = 5 * time.Second
	// maxUpdatesInterval limits postgres.poll_interval, so that another sender is noticed within a minute.
	maxUpdatesInterval = 10 * time.Second
)

// Updates returns the job that reads the tables' statistics in the active relay, and warns once for each table with
// updates: the stream publishes only inserts. It also reports signs of another sender. It borrows the monitor's connection.
func Updates(cfg *config.Config, tables func() []catalog.Table, monitor *slot.Monitor, log *zap.Logger) job.Job {
	reported := make(map[string]int64)
	var senders senderWatch
	check := func(ctx context.Context, conn *pgx.Conn) error {
		ctx, cancel := context.WithTimeout(ctx, updatesTimeout)
		defer cancel()
		adopted := tables()
		counts, err := tablecheck.CountUpdates(ctx, conn, cfg, adopted)
		if err != nil {
			return err
		}
		senders.observe(time.Now(), withCondition(cfg, adopted, counts), func(table string) bool { return tablecheck.MarkedByPolling(ctx, conn, table) })
		maps.DeleteFunc(counts, func(table string, _ int64) bool { return reported[table] > 0 })
		maps.Copy(reported, counts)
		if warning := tablecheck.UpdateWarning(ctx, conn, counts); warning != nil {
			log.Warn(warning.Text, zap.Stringer("hint", warning.Remedy()))
		}
		return nil
	}
	run := func(ctx context.Context, _ *job.Turn) ([]health.Finding, error) {
		err := monitor.Borrow(ctx, check)
		return senders.findings(), err
	}
	// Cancelling a turn could close the connection, which the relay needs while it drains.
	return job.Job{Name: "updates", When: job.Active, Every: min(cfg.Postgres.PollInterval, maxUpdatesInterval), DuringDrain: true, Optional: true, Run: run}
}
