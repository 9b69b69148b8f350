package wire

import (
	"context"
	"maps"
	"time"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tablecheck"
)

const updatesTimeout = 5 * time.Second

// watchUpdates warns once for each table whose statistics show updates, because the stream publishes only inserts.
func (w *wiring) watchUpdates(ctx context.Context) {
	cfg := w.opt.Config
	if w.opt.Translation != nil || cfg.Messages() { // a connector has its own setting for updates
		return
	}
	reported := make(map[string]int64)
	check := func(ctx context.Context, conn *pgx.Conn) error {
		ctx, cancel := context.WithTimeout(ctx, updatesTimeout)
		defer cancel()
		counts, err := tablecheck.CountUpdates(ctx, conn, cfg, w.translation.Current())
		maps.DeleteFunc(counts, func(table string, _ int64) bool { return reported[table] > 0 })
		maps.Copy(reported, counts)
		if warning := tablecheck.UpdateWarning(ctx, conn, counts); warning != nil {
			w.opt.Log.Warn(warning.Text, zap.String("hint", warning.HintText))
		}
		return err
	}
	for retry.Wait(ctx, cfg.Postgres.PollInterval) == nil {
		if !w.relay.Snapshot().SlotStreaming {
			continue
		}
		if err := pg.Borrow(ctx, w.slotMonitor, check); err != nil {
			w.opt.Log.Debug("cannot check the outbox for updates", zap.Error(err))
		}
	}
}
