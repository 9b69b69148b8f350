package wire

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
)

// dsnInterval is how often postgres.dsn_file is checked for a new address.
const dsnInterval = 2 * time.Second

// watchDSN reports while postgres.dsn_file has another address than at the start. The relay does not follow it, because
// another server needs the checks of a start.
func (w *wiring) watchDSN(ctx context.Context) {
	last := w.opt.Config.Postgres.DSN
	read := w.opt.Config.Reread("postgres.dsn")
	used, err := pg.ParseDSN(last)
	for read != nil && err == nil && retry.Wait(ctx, dsnInterval) == nil {
		text := read()
		if text == "" || text == last {
			continue
		}
		fresh, err := pg.ParseDSN(text)
		if err != nil {
			continue // another program is writing the file
		}
		if last = text; pg.Target(fresh) == pg.Target(used) {
			w.otherDSN.Store(nil)
			continue
		}
		f := health.Received(health.DSNChanged, health.RelayOnly,
			"postgres.dsn_file names "+pg.Target(fresh)+", but the relay still uses "+pg.Target(used), "restart the relay: it rereads only credentials and TLS files")
		w.otherDSN.Store(&f)
		w.opt.Log.Warn("the DSN has a new address", zap.String("detail", f.Text), zap.String("hint", f.Hint))
	}
}

// findings returns those of the jobs that run beside the relay.
func (w *wiring) findings() []health.Finding {
	found := w.surveyor.findings()
	if f := w.otherDSN.Load(); f != nil {
		return append(slices.Clip(found), *f)
	}
	return found
}
